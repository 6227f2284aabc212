# The library for C++: the examples of its page do what the page says, as they are printed there. Also runs calls.cpp.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use IPC::Run;
use Lease::Node;
use Lease::Pages;
use Lease::Program;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $page = 'clients/cpp/README.md';
my @found = map { $_->[1] =~ /^```cpp$/m ? $_->[0] : () } sections($page);
is_deeply(\@found, [ 'C++ library for lease', 'Write to the database', 'Lead a group of processes', 'Take several leases together', 'End a long statement', 'Hand the lease over' ],
	'each example is run by this test');

my ($version) = text_of('META.json') =~ /^   "version": "(.*)",$/m;
like(text_of($page), qr/ GIT_TAG v\Q$version\E /, 'CMake fetches this version');

my $node = Lease::Node::make('cpp');
$node->safe_psql('postgres', 'CREATE DATABASE jobs');
$node->safe_psql('jobs', q{
	CREATE EXTENSION lease;
	CREATE TABLE invoice (id int, is_sent bool DEFAULT false);
	INSERT INTO invoice SELECT generate_series(1, 3);
	CREATE TRIGGER fenced BEFORE UPDATE ON invoice FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('invoices')});
my $look = Lease::Session->connect($node, database => 'jobs');
local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'jobs', scalar getpwuid $>);

my $dir = $node->basedir;
my @libpq = ("-I$FindBin::Bin/../../clients/cpp", '-I' . qx($ENV{PG_CONFIG} --includedir) =~ s/\s+$//r, '-L' . qx($ENV{PG_CONFIG} --libdir) =~ s/\s+$//r, '-lpq', '-pthread');

# Compiles and links files, each a pair of a C++ standard and its text.
sub build
{
	my ($program, @files) = @_;
	my @objects;
	for my $file (@files)
	{
		my ($standard, $text) = @$file;
		my $base = "$dir/$program$standard";
		append_to_file("$base.cpp", $text);
		push @objects, "$base.o";
		my @command = ('g++', "-std=c++$standard", qw(-Wall -Wextra -Wpedantic -Wshadow -Werror -O0 -c -o), "$base.o", "$base.cpp", @libpq);
		my $is_correct = IPC::Run::run(\@command, '2>', \my $errors);
		ok($is_correct, "$program is correct C++$standard") or diag($errors);
	}
	IPC::Run::run([ 'g++', '-o', "$dir/$program", @objects, @libpq ]) or die "$program cannot be linked";
	return;
}

sub start { my ($program, @arguments) = @_; return start_program([ "$dir/$program", @arguments ]) }

my ($first) = examples($page, $found[0], 'cpp');
cmp_ok($first =~ tr/\n//, '<=', 10, 'the first example has at most ten lines');
build('report', [ 17, $first ]);
my $report = start('report');
is(ends($report), 0, 'the first example ends well');
is($report->{out}, "page 1\npage 2\npage 3\n", 'and does the job');
$look->must(q{SELECT 1/lease_try('nightly-report', 'another', '1 min')::int});
$report = start('report');
ends($report);
is("$report->{out}$report->{err}", '', 'not while another process does it');

my $rest = do { local $/; <DATA> };
$rest =~ s{^\@(.*)\@$}{(examples($page, $1, 'cpp'))[0]}gme;
my ($program, $token) = split /^@\n/m, $rest;
build('rest', [ 17, $program ], [ 20, $token ]);

is(ends(start(qw(rest invoices))), 0, 'fenced transactions');
is($look->must('SELECT count(*) FROM invoice WHERE is_sent'), 3, 'they write');

$look->must(q{SELECT 1/lease_try('account-42', 'another', '1 min')::int});
my $transfer = start(qw(rest transfer));
ends($transfer);
is($transfer->{out}, '', 'no transfer while another process has one of the accounts');
$look->must(q{SELECT 1/lease_release('account-42', 'another')::int});
$transfer = start(qw(rest transfer));
is(ends($transfer), 0, 'the example with several leases ends well');
is($transfer->{out}, "17 to 42, fenced by 2\n", 'it has both of them');

my $leader = start(qw(rest leader));
prints($leader, out => qr/leads/);
my $next = start(qw(rest leader));
eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'the next one does not wait';
$look->must(q{SELECT lease_break('leader')});
prints($leader, err => qr/^lost lease "leader": /m);
prints($next, out => qr/leads/);
eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'the first one does not wait';
$_->{run}->signal('TERM') for $leader, $next;
is(ends($_), 0, 'a signal ends the leader and the wait') for $leader, $next;

my $old = start(qw(rest deployment));
prints($old, out => qr/leads/);
$old->{run}->signal('TERM');
prints($old, err => qr/was not handed over/);
is($look->must(q{SELECT state FROM leases WHERE name = 'leader'}), 'held', 'a leader without a successor goes on');
like($look->must(q{CALL lease_acquire('leader', 'new', '1 min', '30 s')}), qr/^\d+$/, 'the successor gets the lease');
ok($old->{run}->finish, 'and the old leader ends well');
unlike($old->{err}, qr/lost/, 'without a loss');

my $statement = start(qw(rest statement));
eventually($look, q{SELECT count(*) = 1 FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(50)' AND state = 'active'}) or die 'it does not run';
$look->must(q{SELECT lease_break('statement')});
is(ends($statement), 0, 'a long statement ends');
is($statement->{out}, "cancelled\ntold to stop\n", 'when the lease is lost, and so does a stop_token');

build('calls', [ 17, text_of('clients/cpp/test/calls.cpp') ]);
my ($names) = run_command(["$dir/calls"]);
isnt($names, '', 'calls.cpp lists its tests');
for my $name (split /\n/, $names)
{
	my $test = start('calls', $name);
	ok($test->{run}->finish, $name) or diag($test->{err});
}

my $moved = start(qw(rest moved));
ends($moved);
is($moved->{out}, "ran\n42883\nran\n", 'the extension moves to another schema');

Lease::Node::unhurt($node);
$node->stop;
done_testing();

__DATA__
#include <pg_lease.hpp>
using namespace std::chrono_literals;

bool is_told_to_stop(const pg_lease::Lease &lease); // in C++20

std::atomic<bool> stopping{false};
pg_lease::Leases leases;

bool run(PGconn *db, const std::string &sql) {
    PGresult *const result = PQexec(db, sql.c_str());
    const ExecStatusType status = PQresultStatus(result);
    const bool has_row = PQntuples(result) > 0;
    PQclear(result);
    if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK)
        throw std::runtime_error(PQerrorMessage(db));
    return has_row;
}

class Transaction {
public:
    explicit Transaction(PGconn *db) : db_(db) { run(db_, "BEGIN"); }
    ~Transaction() {
        if (PQtransactionStatus(db_) != PQTRANS_IDLE)
            run(db_, "ROLLBACK");
    }
    void commit() { run(db_, "COMMIT"); }

private:
    PGconn *db_;
};

bool has_invoices(PGconn *db) { return run(db, "SELECT FROM invoice WHERE NOT is_sent"); }
void send_next_invoice(PGconn *db) {
    run(db, "UPDATE invoice SET is_sent = true WHERE id = (SELECT min(id) FROM invoice WHERE NOT is_sent)");
}
void transfer(PGconn *db, int from, int to) {
    PGresult *const fences = PQexec(db, "SELECT count(*) FROM lease_waiters WHERE kind = 'fence'");
    std::cout << from << " to " << to << ", fenced by " << PQgetvalue(fences, 0, 0) << '\n';
    PQclear(fences);
}
void lead() { std::cout << "leads" << std::endl; }

void send_invoices(PGconn *db) {
@Write to the database@
}

void transfer_money(PGconn *db) {
@Take several leases together@
}

void lead_group() {
@Lead a group of processes@
}

void step_down(PGconn *db) {
@Hand the lease over@
}

void run_long_statement(PGconn *db, pg_lease::Lease &lease) {
@End a long statement@
    try {
        run(db, "SELECT pg_sleep(50)");
    } catch (const std::runtime_error &) {
        std::cout << "cancelled\n";
    }
    if (is_told_to_stop(lease))
        std::cout << "told to stop\n";
}

std::string outcome() {
    try {
        return leases.run("moved", 30s, [](pg_lease::Lease &) {}) ? "ran" : "busy";
    } catch (const pg_lease::Error &error) {
        return error.sqlstate();
    }
}

void move_extension(PGconn *db) {
    std::cout << outcome() << '\n';
    run(db, "DROP EXTENSION lease CASCADE; CREATE SCHEMA other; CREATE EXTENSION lease SCHEMA other");
    std::cout << outcome() << '\n';
    std::cout << outcome() << '\n';
}

int main(int, char **arguments) {
    std::signal(SIGTERM, [](int) {
        stopping = true;
        leases.stop();
    });
    PGconn *const db = PQconnectdb("");
    const std::string part = arguments[1];
    if (part == "invoices")
        send_invoices(db);
    else if (part == "leader")
        lead_group();
    else if (part == "deployment")
        step_down(db);
    else if (part == "transfer")
        transfer_money(db);
    else if (part == "moved")
        move_extension(db);
    else if (std::optional<pg_lease::Lease> lease = leases.try_acquire(part, 6s))
        run_long_statement(db, *lease);
    PQfinish(db);
}
@
#include <pg_lease.hpp>

bool is_told_to_stop(const pg_lease::Lease &lease) {
    const std::stop_token token = pg_lease::stop_token(lease);
    for (int i = 0; i < 1000 && !token.stop_requested(); i++)
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    return token.stop_requested();
}
