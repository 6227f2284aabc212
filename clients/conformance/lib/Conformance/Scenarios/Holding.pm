# Scenarios about a work that holds its lease, or loses it.
package Conformance::Scenarios::Holding;

use strict;
use warnings;

use Conformance::Stage;
use Time::HiRes qw(sleep time);

my $ttl = Conformance::Stage->ttl;

my %scenarios = (
	1 => [ 'the lease is free', 2, sub {
		my ($s) = @_;
		my $probe = $s->working('work');
		$s->finish($probe);
		$s->expect($s->is_free, 'it is released');
		$s->finish($s->working('work', name => 'kept', env => { PROBE_KEEP => 60 }));
		$s->expect(!$s->is_free('kept'), 'keep keeps the next owner out');
	} ],
	2 => [ 'another owner holds it', 1, sub {
		my ($s) = @_;
		$s->hold;
		my $probe = $s->probe('work');
		$s->ends($probe, 'busy');
		$s->expect(!$probe->has('tick'), 'no work');
	} ],
	3 => [ 'the work takes three ttl', 10, sub {
		my ($s) = @_;
		my $probe = $s->working('work');
		$s->pause(3 * $ttl);
		my $margin = $s->sql('SELECT extract(epoch FROM min_margin) FROM leases');
		$s->expect($margin > $ttl / 2, "it is renewed in time: $margin s were left");
		$s->finish($probe);
		$s->expect($s->grants == 1, 'one tenure');
	} ],
	9 => [ 'lease_break', 3, sub {
		my ($s) = @_;
		$s->loses_by_next_renewal($s->working('work'));
	} ],
	16 => [ 'the process stops until another owner has the lease', 6, sub {
		my ($s) = @_;
		my $probe = $s->working('work');
		$s->pause(0.5);
		# Between two steps: one that has asked the library already is made when the process wakes up.
		while (1)
		{
			$probe->signal('STOP');
			$s->wait_until(sub { $probe->is_stopped }, 'it stops');
			last if time - $probe->last_tick < 0.004;
			$probe->signal('CONT');
			sleep rand 0.01;
		}
		my $ticks = $probe->has('tick');
		$s->wait_until(sub { $s->is_free }, 'another owner gets it');
		$probe->signal('CONT');
		$s->ends($probe, 'lost');
		$s->expect($probe->has('tick') == $ticks, 'no step after it wakes up');
	} ],
	17 => [ 'the work blocks its thread for a ttl', 6, sub {
		my ($s) = @_;
		my $probe = $s->working('block');
		$s->pause($ttl);
		return $s->ends($probe, 'lost') if $s->{language}{blocks};
		$s->wait_until(sub { $probe->has('tick') > 1 }, 'it works on');
		$s->finish($probe);
		$s->expect($s->grants == 1, 'one tenure');
	} ],
	22 => [ 'the work fails, also after a loss', 3, sub {
		my ($s) = @_;
		my $probe = $s->working('fail');
		$probe->end_input;
		$s->ends($probe, 'own');
		$s->expect($s->is_free, 'it is released');
		$s->sql("SELECT lease_release('job', 'next')");
		$probe = $s->working('fail');
		$s->break_it;
		$s->ends($probe, 'own');
	} ],
	23 => [ 'broken in the last moment, and the work never looked', 3, sub {
		my ($s) = @_;
		for my $wait (undef, 10)
		{
			my $probe = $s->working('blind', wait => $wait);
			$s->break_it;
			$probe->end_input;
			$s->ends($probe, 'lost');
		}
	} ],
	24 => [ 'fenced writes, before and after a break', 3, sub {
		my ($s) = @_;
		$s->sql('CREATE TABLE written (token bigint)');
		my $probe = $s->working('fence', ttl => 30);
		$probe->say_line;
		$s->wait_until(sub { $probe->has('wrote') }, 'it writes');
		$s->break_it;
		$probe->say_line;
		$s->ends($probe, 'lost');
		$s->expect($probe->has('told'), 'the signal is given');
		$s->expect($s->sql('SELECT token FROM written') eq $probe->token, 'written once');
	} ],
	25 => [ 'fence() without a transaction', 2, sub {
		my ($s) = @_;
		my $probe = $s->working('autocommit');
		$s->wait_until(sub { $probe->has('tick') }, 'it works on');
		$s->expect($probe->has('refused'), 'refused');
		$s->expect($s->calls('lease_try') > 0 && $s->calls('lease_fence') == 0, 'the server was not asked');
		$s->finish($probe);
	} ],
	26 => [ 'a long statement when the lease is lost', 5, sub {
		my ($s) = @_;
		my $probe = $s->working('query');
		$s->wait_until(sub { $s->sql("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query = 'SELECT pg_sleep(20)'") }, 'it runs');
		my $broken = $s->break_it;
		$s->ends($probe, 'lost');
		$s->expect(($probe->clocks('ended'))[0] < $broken + $ttl / 3 + 2, 'the statement is ended');
	} ],
	27 => [ 'two holdings in one process, and a fork', 5, sub {
		my ($s) = @_;
		my $probe = $s->working('twice');
		$s->wait_until(sub { $probe->has('tick') }, 'it works on');
		my @second = grep { $_->[1] eq 'second' } $probe->lines;
		$s->expect("@{[ map { $_->[2] } @second ]}" eq 'busy busy', 'the second holding is refused');
		$s->expect($probe->has('forked') == ($s->{language}{forks} ? 1 : 0), 'a child has come and gone');
		$s->pause($ttl);
		$s->finish($probe);
		$s->expect($s->grants == 1, 'the child has ended no lease');
	} ],
	29 => [ 'SIGKILL', 5, sub {
		my ($s) = @_;
		my $probe = $s->working('work');
		$probe->kill_it;
		$s->expect(!$s->is_free, 'it is held until the expiry');
		$s->wait_until(sub { $s->is_free }, 'then it is free', $ttl + 1);
		$s->expect(time > $s->{expiry}{ $probe->token }, 'not earlier');
		$s->expect($s->sql("SELECT lease_token('job', 'next')") > $probe->token, 'the next token is higher');
	} ],
	32 => [ 'two leases: one of them is broken', 9, sub {
		my ($s) = @_;
		$s->sql('CREATE TABLE written (token bigint)');
		my $fenced = $s->working('fence', name => 'a,b', ttl => 30);
		my $probe = $s->working('work', name => 'c,d', ttl => 6);
		$fenced->say_line;
		$s->wait_until(sub { $fenced->has('wrote') }, 'it writes');
		$s->expect($s->sql('SELECT string_agg(token::text, $$,$$ ORDER BY token) FROM written') eq join(',', sort split /,/, $fenced->token), 'with both tokens');
		$s->break_it('b');
		$fenced->say_line;
		$s->ends($fenced, 'lost');
		$s->expect($s->is_free('a'), 'the other one is released');

		$s->pause(1.5 * $ttl);
		$s->loses_by_next_renewal($probe, 'd');
		$s->expect($s->is_free('c'), 'the other one is released');
	} ],
	35 => [ 'a note', 2, sub {
		my ($s) = @_;
		my $note = qq({"città": "Zürich", "quotes": "it's \\"5\\" \\\\", "marks": "100 %s %(name)s \$1 :a ?"}\n\t\xf0\x9f\x94\x92);
		my $probe = $s->working('note', ttl => 30, env => { PROBE_NOTE => $note, LC_ALL => 'C.UTF-8' });
		$probe->say_line;
		$s->wait_until(sub { $probe->has('noted') }, 'it sets the note');
		$s->expect($s->sql('SELECT note FROM leases') eq $note, 'each character is there');
		$s->break_it;
		$probe->say_line;
		$s->ends($probe, 'lost');
	} ],
);

sub scenarios { return %scenarios }

1;
