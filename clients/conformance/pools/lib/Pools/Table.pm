# The table: each pool that a library's page names, in each of the surroundings.
package Pools::Table;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT_OK = qw(@columns @rows %reasons);

# A cell names the releases that have passed it: 2 is 1.2, 3 is 1.3, and + is neither. Today's library has to pass all of these.
# A letter names the reason why no version passes. CI runs the cells with a star.
my $table = <<'TABLE';
language pool                 full  limit roomy session transaction rotated leading slow  refused nologin
python   psycopg              3     2     3     2*      23          2       +       2     2       2
python   psycopg_subclass     L     23    L     23      23          23      +       23    23      23
python   psycopg2             3     2     3     2       23          2       +       2     2       2
python   sqlalchemy           3     2*    3     2       23          2       +       2     2       2
python   sqlalchemy_psycopg2  3     2     +     2       2           2       +       2     2       2
python   django               2     O     +     O       2           +       +       O     O       O
python   asyncio              3     2     3     2       23          2       +       2     2       2
java     hikari               3     2*    +     2       23          2*      +       2     2       23
java     dbcp                 L     3     L     3       3           3       +       3     +       3
java     dbcp_waits           L     +     L     +       +           +       +       +     +       +
go       pgxpool_example      3     2     3     2       23          2*      +       2     2       2
go       pgxpool_settings     23    O     23    O       23          C       C       2     O       O
go       pgxpool_lending      L     23    L     23      23          23      +       23    23      23
go       sql_fallback         3     2     3     2       23          2       +       2     2       2
go       sql_pgx              L     23    L     23      23          23      2       23    23      23
go       sql_pgx4             L     23    L     23      23          23      2       23    23      23
go       sql_pq               L     23    L     23      23          23      2       23    23      23
node     pg                   23*   O     23    O       23          +       +       O     O       O
TABLE

our %reasons = (
	C => 'The library has a copy of the settings, so it cannot learn of a new role.',
	L => 'The library can only borrow from this pool, and the application needs all of its connections.',
	O => 'The library only opens connections of its own here, and none can be had in time.');

(my $head, our @rows) = map { [split] } split /\n/, $table;
our @columns = @$head[ 2 .. $#$head ];

1;
