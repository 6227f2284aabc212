# The table: each pool that a library's page names, in each of the surroundings.
package Pools::Table;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT_OK = qw(@columns @rows %reasons);

# A cell names the versions that pass it: 2 is 1.2, 3 is 1.3, and + is neither. Today's library has to pass all of these.
# A letter names the reason why no version passes. CI runs the cells with a star.
my $table = <<'TABLE';
language pool                 full  limit roomy session transaction rotated leading slow  refused nologin
python   psycopg              +     +     +     +       +           +       +       +     +       +
python   psycopg_subclass     +     +     +     +       +           +       +       +     +       +
python   psycopg2             +     +     +     +       +           +       +       +     +       +
python   sqlalchemy           +     +     +     +       +           +       +       +     +       +
python   sqlalchemy_psycopg2  +     +     +     +       +           +       +       +     +       +
python   django               +     +     +     +       +           +       +       +     +       +
python   asyncio              +     +     +     +       +           +       +       +     +       +
java     hikari               +     +     +     +       +           +       +       +     +       +
java     dbcp                 +     +     +     +       +           +       +       +     +       +
java     dbcp_waits           +     +     +     +       +           +       +       +     +       +
go       pgxpool_example      +     +     +     +       +           +       +       +     +       +
go       pgxpool_settings     +     +     +     +       +           +       +       +     +       +
go       pgxpool_lending      +     +     +     +       +           +       +       +     +       +
go       sql_fallback         +     +     +     +       +           +       +       +     +       +
go       sql_pgx              +     +     +     +       +           +       +       +     +       +
go       sql_pgx4             +     +     +     +       +           +       +       +     +       +
go       sql_pq               +     +     +     +       +           +       +       +     +       +
node     pg                   +     +     +     +       +           +       +       +     +       +
TABLE

our %reasons = ();

(my $head, our @rows) = map { [split] } split /\n/, $table;
our @columns = @$head[ 2 .. $#$head ];

1;
