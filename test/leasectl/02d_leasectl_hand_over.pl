# leasectl hand-over and release-all.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('over');
my $look = Lease::Session->connect($node);
$look->must('CREATE ROLE stranger LOGIN');

sub leasectl { return [ Lease::Ctl::run($node, @_) ] }
sub owner { return $look->must(q{SELECT owner FROM leases WHERE name = 'leader'}) }

$look->must(q{SELECT lease_try('leader', 'old', '1 h')});
like("@{ leasectl('hand-over', 'leader', 'old') }", qr/\A1 "leader" was not handed over\n .*No session is waiting for the lease\. Its owner still holds it\./s, 'no session waits: status 1, with the reason');
is(leasectl('hand-over', 'leader', 'other', '--to', 'new')->[0], 1, 'not for another owner');
is(leasectl('hand-over', 'leader', 'old', '--to', 'new', '-U', 'stranger')->[0], 1, 'nor for another role');
is(leasectl('hand-over', 'leader', 'old', '--to', '')->[0], 64, 'nor to an empty name');
like("@{ leasectl(@$_) }", qr/\A64  leasectl: the owner is missing\n/, "@$_: needs an owner") for [ 'hand-over', 'leader' ], ['release-all'];
is(owner(), 'old', 'the holder keeps the lease');
is_deeply(leasectl('hand-over', 'leader', 'old', '--to', "it's"), [ 0, qq{"leader" was handed over\n}, '' ], '--to');
is(owner(), "it's", 'names the successor');

$look->must(q{SELECT lease_try(E'a,"b"\n', 'it''s', '1 h'), lease_try('other', 'other', '1 h')});
is_deeply(leasectl('release-all', "it's", '-U', 'stranger'), [ 1, qq{owner "it's" has no lease that this role may release\n}, '' ], 'release-all: not for another role');
like("@{ leasectl('release-all', q{it's}) }", qr/\A0 "a,.*" was released\n"leader" was released\n \z/, 'a line for each lease');
is($look->must(q{SELECT name FROM leases WHERE state = 'held'}), 'other', 'other owners keep their leases');

# A leader steps down when its successor waits, as the manual describes.
my $old = Lease::Ctl::start($node, 'run', 'leader', 'sh', '-c', 'until leasectl hand-over "$LEASE_NAME" "$LEASE_OWNER"; do sleep 0.1; done');
ok(Lease::Ctl::wait_for(sub { $old->out =~ /not handed over/ }), 'the leader continues while it is alone');
is_deeply(leasectl('run', 'leader', '--wait', '1min', 'echo', 'leads'), [ 0, "leads\n", '' ], 'the successor gets the lease');
is($old->status, 76, 'and the old run ends');

$look->must(q{SELECT lease_try('leader', 'old', '1 h')});
my $named = Lease::Ctl::start($node, 'run', 'leader', '--owner', 'named', '--wait', '1min', 'true');
Lease::Ctl::wait_for(sub { $look->must(q{SELECT waiters FROM leases WHERE name = 'leader'}) }) or die 'the run does not wait';
is(leasectl('hand-over', 'leader', 'old', '--to', 'named')->[0], 0, '--to names a waiting run');
is($named->status, 0, 'which runs its command');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
