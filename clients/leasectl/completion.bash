# Completion of leasectl's arguments in bash. It learns the commands and options from the help.

_leasectl_offer() {
    mapfile -t COMPREPLY < <(compgen "$@" -- "$cur")
}

# compgen expands its list, so names with special characters are left out.
_leasectl_names() {
    leasectl ls --json --no-password "${reach[@]}" 2>/dev/null |
        sed -n 's/^ {"name": "\([A-Za-z0-9_./:-]*\)",.*/\1/p'
}

# Fills `takes` with the value of each option, and `operands` with the first line of the usage.
_leasectl_read_help() {
    local line option='^  ((-.), )?(--[a-z-]+)( ([A-Z]+))?'
    takes=([--help]='') operands=()
    while IFS= read -r line; do
        if [[ $line =~ $option ]]; then
            takes[${BASH_REMATCH[3]}]=${BASH_REMATCH[5]}
            takes[${BASH_REMATCH[2]:-${BASH_REMATCH[3]}}]=${BASH_REMATCH[5]}
        elif [[ $line == "  leasectl $command "* && ${#operands[@]} -eq 0 ]]; then
            line=${line#"  leasectl $command "}
            read -ra operands <<<"${line/ \[OPTION\]... \[--\]/}"
        fi
    done < <(leasectl ${command:+"$command"} --help 2>/dev/null)
}

_leasectl_value() {
    case $1 in
        NAME | '[NAME]') _leasectl_offer -W "$(_leasectl_names)" ;;
        DURATION) _leasectl_offer -W '1s 10s 30s 1min 5min 1h' ;;
        PERIOD) _leasectl_offer -W '5min 1h 1d 1week 1month' ;;
        HOST) _leasectl_offer -A hostname ;;
        COMMAND) _leasectl_offer -c ;;
    esac
}

# Completes the command of run, which begins at this word.
_leasectl_command() {
    if declare -F _command_offset >/dev/null; then
        _command_offset "$1"
    else
        _leasectl_offer -c -f
    fi
}

_leasectl() {
    local cur=${COMP_WORDS[COMP_CWORD]#=} command='' given=0 operands=() reach=() word i
    local -A takes
    COMPREPLY=()
    _leasectl_read_help
    for ((i = 1; i < COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        if [[ $word == -?* && $word != -- ]]; then
            [ -n "${takes[$word]:-}" ] || continue
            [ "${COMP_WORDS[++i]}" != = ] || ((i++)) # bash splits --ttl=1s
            if [ "$i" -ge "$COMP_CWORD" ]; then
                _leasectl_value "${takes[$word]}"
                return
            fi
            case ${takes[$word]} in HOST | PORT | USER | DATABASE) reach+=("$word" "${COMP_WORDS[i]}") ;; esac
        elif [ -z "$command" ]; then
            command=$word
            _leasectl_read_help
        elif [ "${operands[given]:-}" = COMMAND ]; then
            [ "$word" != -- ] || ((i++))
            _leasectl_command "$i"
            return
        elif [ "$word" != -- ]; then
            ((++given))
        fi
    done
    if [[ -z $command || $command == help ]]; then
        _leasectl_offer -W "$(leasectl --help | sed -n 's/^  leasectl \([a-z][a-z-]*\) .*/\1/p') --help --version"
    elif [[ $cur == -* ]]; then
        _leasectl_offer -W "${!takes[*]}"
    else
        _leasectl_value "${operands[given]:-}"
    fi
}

complete -F _leasectl leasectl
