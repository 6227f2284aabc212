# A database as a hosted service provides it: its owner `tenant` is no superuser, and has no other rights.
package Lease::Hosted;

use strict;
use warnings;

use File::Basename;
use IPC::Run;

our $top = dirname(__FILE__) . '/../../../..';

# Runs a script of sql/ with psql. Returns what psql has printed, and its status if that is not 0.
sub script
{
	my ($node, $database, $name, @options) = @_;
	IPC::Run::run([ 'psql', '-X', '-d', $node->connstr($database), @options, '-f', "$top/sql/$name.sql" ], '>&', \my $out);
	return $out . ($? ? 'status ' . ($? >> 8) : '');
}

# Does the same with a script of version 1.1.
sub old_script
{
	my ($node, $database, $name, @options) = @_;
	return script($node, $database, "../build/1.1/sql/$name", @options);
}

sub install
{
	my ($node, $database) = @_;
	$node->safe_psql('postgres', 'CREATE ROLE tenant LOGIN') if !$node->safe_psql('postgres', q{SELECT to_regrole('tenant')});
	$node->safe_psql('postgres', "ALTER DATABASE $database OWNER TO tenant");
	my $out = script($node, $database, 'lease-hosted', '-U', 'tenant', '-qc', "ALTER DATABASE $database SET client_connection_check_interval = '1s'");
	die $out if $out ne '';
	return;
}

1;
