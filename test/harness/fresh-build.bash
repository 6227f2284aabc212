# Lets the servers of a sandbox load the build that `make install DESTDIR=` has put into a folder. Sourced after lib.bash.
# Invariant: nothing is written into the folders of the real server.

# is_installed DESTDIR: succeeds if the real server has this very build.
is_installed() {
    local file
    while read -r file; do
        cmp -s "$1/$file" "/$file" || return
    done < <(cd "$1" && find . -type f)
}

# link_missing FOLDER DESTDIR: links each entry of FOLDER that its twin in DESTDIR lacks, except those of an installed lease.
link_missing() {
    local entry entries=()
    for entry in "$1"/*; do
        [[ -e $2$entry || -L $2$entry || ${entry##*/} == lease* ]] || entries+=("$entry")
    done
    [ ${#entries[@]} -eq 0 ] || ln -s "${entries[@]}" "$2$1/"
}

# redirect DESTDIR FOLDER PROGRAM...: puts DESTDIR before the name of FOLDER in these programs, if they have room for it.
# conda leaves such room, because it writes the names when it installs a program.
redirect() {
    perl -0777 -pi -e 'BEGIN { ($to, $folder) = splice @ARGV, 0, 2; $room = length $to } s/\Q$folder\E\0{$room}(?=\0)/$to$folder/g' "$@"
}

# uses_share FOLDER PG_CONFIG
uses_share() { [ "$("$2" --sharedir)" -ef "$1" ]; }

# copy_server DESTDIR: adds the server to the build. PostgreSQL looks for its folders relative to its program, after it
# has resolved links. So postgres is a copy, and so is pg_ctl, which starts the postgres beside itself. The rest are links.
copy_server() {
    local bin=$1$BINDIR share lib folder folders
    share=$("$PG_CONFIG" --sharedir)
    lib=$("$PG_CONFIG" --pkglibdir)
    folders=("$BINDIR" "$share" "$share/extension" "$lib" "$("$PG_CONFIG" --libdir)")
    mkdir -p "${folders[@]/#/"$1"}" # before any link exists that mkdir could follow
    cp "$BINDIR"/{postgres,pg_ctl,pg_config} "$bin/"
    for folder in "${folders[@]}"; do link_missing "$folder" "$1"; done
    if ! uses_share "$1$share" "$bin/pg_config"; then # the programs of conda-forge do not look beside themselves
        for folder in "$share" "$lib"; do redirect "$1" "$folder" "$bin"/{postgres,pg_config}; done
    fi
    uses_share "$1$share" "$bin/pg_config" ||
        die "This server cannot load an extension from another folder, and neither can a copy of it. Run 'make install' first."
    ln -sf "$BINDIR/pg_config" "$bin/" # tests ask it for the folders of the real server
}

# use_build DESTDIR FILE: writes the settings that lead a server to the build into FILE. PostgreSQL has such settings since
# version 18, and Debian has added one before. Any other server is copied, and BINDIR then names the copy.
use_build() {
    local known
    known=$("$BINDIR/postgres" --describe-config | cut -f 1)
    if grep -qx extension_control_path <<<"$known"; then
        printf "extension_control_path = '%s:\$system'\n" "$1$("$PG_CONFIG" --sharedir)"
        printf "dynamic_library_path = '%s:\$libdir'\n" "$1$("$PG_CONFIG" --pkglibdir)"
    elif grep -qx extension_destdir <<<"$known"; then
        printf "extension_destdir = '%s'\n" "$1"
    elif ! is_installed "$1"; then
        copy_server "$1"
        BINDIR=$1$BINDIR
    fi >"$2"
}
