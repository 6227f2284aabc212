#!/usr/bin/env perl
# generate-statements.pl [--check]: copies statements.sql, which describes its own syntax, into each library, because a
# library must build from its own folder. It does the same with leasectl/statements.sql, for leasectl. --check fails if a
# copy is out of date.
use strict;
use warnings;
use autodie;
use FindBin;

chdir $FindBin::Bin;

sub text_of { local @ARGV = @_; local $/ = undef; return scalar <<>> }
sub camel_case { my ($name) = @_; return $name =~ s/_(.)/\u$1/gr }
sub quoted { my ($text) = @_; return '"' . $text =~ s/(["\\])/\\$1/gr . '"' }

my $skip_strings = qr/'[^']*'(*SKIP)(*FAIL)/;
my $operator = qr{(?<= )(?!=>)[-+*/<>=@|~#]+(?= )};
my $end_of_operand = qr/,|=>|\b(?:AND|OR|WHEN|THEN|ELSE|SELECT|FROM|ON|WHERE|HAVING|BY|LIMIT|OFFSET)\b/;

# The parser itself qualifies the types that are keywords.
sub qualified_type { my ($type) = @_; return $type =~ /^(?:bigint|boolean|integer|interval)\b/ ? $type : "pg_catalog.$type" }

sub qualified
{
	my ($sql) = @_;
	$sql =~ s/$skip_strings|(?<![\w.])(?=pg_|[a-z]\w*\()/pg_catalog./g;
	$sql =~ s/$skip_strings|::\K(\w+)/qualified_type($1)/ge;
	return $sql =~ s/$skip_strings|($operator)/OPERATOR(pg_catalog.$1)/gr;
}

# Qualified operators all have the same precedence, so 1 + 2 * 3 would be 9. This takes the statement apart from the
# innermost group outwards, and dies if an expression has two operators.
sub require_parentheses
{
	my ($name, $sql) = @_;
	my $opening = qr/[(\[]|\bCASE\b/;
	my $closing = qr/[)\]]|\bEND\b/;
	$sql = "( $sql )" =~ s/'[^']*'/'..'/gr;
	while ($sql =~ s/$opening((?:(?!$opening|$closing).)*)$closing/{..}/)
	{
		/$operator.*$operator/ and die "$name: two operators need parentheses: $_\n" for split $end_of_operand, "$1";
	}
	return;
}

# A source can include the parts and statements of those that were read before it.
my %parts;

sub read_statements
{
	my ($source) = @_;
	my (undef, @fields) = split /^-- (name|part): (\w+)(.*)\n/m, text_of($source);
	my @statements;
	while (my ($kind, $name, $signature, $sql) = splice @fields, 0, 4)
	{
		$sql = join ' ', split ' ', $sql =~ s/^--.*//gmr;
		$sql =~ s/<(\w+)>/$parts{$1} \/\/ die "$name: there is no part $1\n"/ge;
		$parts{$name} = $sql;
		next if $kind eq 'part';
		my @names = $signature =~ /(\w+) /g;
		my %types = $signature =~ /(\w+) ([^,)]+)/g;
		$sql =~ /:$_\b/ or die "$name: the parameter $_ is not used\n" for @names;
		require_parentheses($name, $sql);
		push @statements, { name => $name, signature => $signature, names => \@names, types => \%types, sql => qualified($sql) };
	}
	return @statements;
}

# Returns a string literal in which $placeholder->(NAME, POSITION) stands for each parameter. The server prefers text for
# a value without a type, so text gets a cast, which takes time to parse, only with $casts_text.
sub literal
{
	my ($statement, $placeholder, $casts_text) = @_;
	my %positions = map { $statement->{names}[$_] => $_ } keys @{ $statement->{names} };
	my $parameter = sub {
		my ($name) = @_;
		my $type = $statement->{types}{$name} // die "$statement->{name}: there is no parameter $name\n";
		return $placeholder->($name, $positions{$name}) . ($type ne 'text' || $casts_text ? '::' . qualified_type($type) : '');
	};
	return quoted($statement->{sql} =~ s/$skip_strings|(?<!:):(\w+)/$parameter->($1)/ger);
}

sub numbered { my ($statement) = @_; return literal($statement, sub { '$' . ($_[1] + 1) }) }

# Each of these returns the declaration of one statement.
sub cpp { my ($s) = @_; return "inline constexpr const char *$s->{name} = " . numbered($s) . ';' }
sub go { my ($s) = @_; return 'const ' . camel_case("sql_$s->{name}") . ' = ' . numbered($s) }
sub node { my ($s) = @_; return 'exports.' . camel_case($s->{name}) . ' = ' . numbered($s) . ';' }
sub python { my ($s) = @_; return "\U$s->{name}\E = " . literal({ %$s, sql => $s->{sql} =~ s/%/%%/gr }, sub { "%($_[0])s" }) }

# JDBC sends strings as varchar, and has no way to repeat a parameter.
sub java
{
	my ($s) = @_;
	my @positions;
	my $sql = literal($s, sub { push @positions, $_[1]; '?' }, 1);
	return "\U$s->{name}\E(" . join(', ', $sql, @positions) . '),';
}

my $java_members = <<'JAVA';
;

final String text;
final int[] positions; // Each question mark stands for the value at that position.

Sql(String text, int... positions) {
  this.text = text;
  this.positions = positions;
}
}
JAVA

# Each file has its comment sign, its first lines, the function for a declaration, and its last lines.
sub cpp_file { my ($namespace) = @_; return [ '//', "#pragma once\n\n// clang-format off\nnamespace $namespace {\n", \&cpp, "}\n// clang-format on\n" ] }
my %libraries = (
	'cpp/src/sql.hpp' => cpp_file('pg_lease::detail::sql'),
	'go/lease/sql.go' => [ '//', "\npackage lease\n", \&go, '' ],
	'java/src/main/java/pg_lease/Sql.java' => [ '//', "\npackage pg_lease;\n\nenum Sql {\n", \&java, $java_members ],
	'node/lib/sql.js' => [ '//', "'use strict';\n", \&node, '' ],
	'python/pg_lease/_db/sql.py' => [ '#', "# ruff: noqa: E501\n# fmt: off\n", \&python, '' ],
);

sub generate
{
	my ($source, %files) = @_;
	my @statements = read_statements($source);
	for my $path (sort keys %files)
	{
		my ($comment, $head, $declare, $tail) = @{ $files{$path} };
		my $text = join "\n", "$comment Code generated from clients/$source. DO NOT EDIT.\n$head",
		  map({ "$comment $_->{name}$_->{signature}\n" . $declare->($_) . "\n" } @statements), $tail || ();
		if ("@ARGV" eq '--check')
		{
			$text eq text_of($path) or die "clients/$path is out of date: run clients/generate-statements.pl\n";
			next;
		}
		open my $file, '>', $path;
		print $file $text;
		close $file;
	}
	return;
}

generate('statements.sql', %libraries);
generate('leasectl/statements.sql', 'leasectl/db/sql.hpp' => cpp_file('leasectl::sql'));
