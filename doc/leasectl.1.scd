leasectl(1)

# NAME

leasectl - run commands under leases of a PostgreSQL database, and show leases

# SYNOPSIS

*leasectl run* _NAME_ [_option_...] [*--*] _command_ [_argument_...]++
*leasectl runs*|*ls*|*waiters* [_NAME_] [*--json*] [*--watch* _duration_]++
*leasectl watch* _NAME_ [*--json*] [*--exec* _command_]++
*leasectl break*|*reopen* _NAME_++
*leasectl hand-over* _NAME_ _OWNER_ [*--to* _successor_]++
*leasectl release-all* _OWNER_++
*leasectl forget* _NAME_ [_KEY_]++
*leasectl purge* [_NAME_|*--prefix* _text_] *--older-than* _period_ [*--include-last*]++
*leasectl doctor* [*--json*] [*--conformance* [*--seed* _number_]]++
*leasectl help* [_subcommand_]

# DESCRIPTION

A lease is a named lock in a PostgreSQL database that has the extension *lease*, or its script for hosted databases.
An owner holds the lease for its time to live (TTL). If the owner dies, the lease expires after this time.

*leasectl run* takes the lease _NAME_ and runs the command. It renews the lease while the command runs, and releases the lease at the
end. If the lease is lost or cannot be renewed, *leasectl* ends the command *before* the lease expires. So if several machines start the
same *leasectl run*, at most one of them runs the command at a time.

The command gets *LEASE_NAME*, *LEASE_OWNER* and *LEASE_TOKEN* in its environment. Each new holder gets a larger token. Pass the token to
*lease_fence()* in each transaction that writes. *LEASE_TOKENS* has the tokens of all leases, as a JSON object with their names.

# OPTIONS OF RUN

*--ttl* _duration_
	Time to live of the lease. The default is 30s, and the minimum is 1s. *leasectl* renews the lease after a third of this time. If a machine
	dies, the next run waits for this time. The command survives an outage of half of it, or a third below 20s.

*--wait* _duration_
	Waits up to this time for the lease. Runs get the lease in the order in which they began to wait. The default is 0, which does not wait.
	Only if the database has just recovered, such a run waits until the server grants leases again.
	With *forever*, the wait has no limit. Behind a pooler, a second connection checks the waiting session every half minute.

*--once-per* _period_, *--once* _key_
	Does the job once in each period of the database clock, or once for a key of at most 255 bytes. See *RUNS*.

*--zone* _zone_, *--start* _time_
	A period above an hour needs a time zone, such as Europe/Berlin. Others count in UTC. Days begin at midnight, and weeks on Monday. *--start* moves the
	beginning, for example by *03:00* or *2d3h*.

*--within* _duration_
	Latest start after the beginning of the period, which *--start* sets. It also ends the wait. A later start is a conflict. If the key has no
	attempt, that start prints the times between which it could have run.

*--attempts* _number_
	Most runs for one period or key. The default is 1, because a retry can repeat effects outside the database.

*--retry-after* _duration_
	Pause of all machines after a failed attempt has ended, or a lost one has started. An earlier start is a conflict, unless
	*--wait* covers the pause.

*--timeout* _duration_
	Ends the command after this time, by TERM and KILL, but not its database queries. The run has failed. So that such a query cannot commit, set
	*client_connection_check_interval* for the role, or call *lease_run_finish()* at the end of its transaction.

*--keep* _duration_
	After the run, even a failed one, the lease is _cooling_: no owner gets it until this time has passed since it was acquired.

*--owner* _text_
	Name of the owner, at most 255 bytes. The default has the host name, the process ID and a random number. Runs with the same _text_ do not
	share the lease. If one was killed, the others must wait for its TTL.

*--also* _name_
	Takes this lease together with _NAME_: all or none. During the wait, *leasectl* holds none. If one is lost, it ends the command and
	releases the others. This option can be repeated, but not used with *--owner*.

*--note* _text_
	A note of at most 1000 bytes, for example the address of a leader. Other roles can read it in *ls*, *watch* and the view *leases*. It appears
	and disappears with the holder.

*-E*, *--conflict-exit-code* _number_
	Exit status in place of 75. Use 0 with a scheduler that would take 75 for a failure.

*--grace* _duration_
	Time between TERM and KILL. The default is 2s, or a quarter of the TTL if that is less. This time is a part of the
	TTL, and at most half of it.

*-v*, *--verbose*
	Reports the grant, failures, the server's warnings at the start of a session, and why the command does not run. On a terminal, *leasectl*
	always tells why. Figures about the renewals follow at the end, and always after a loss or if less than a third of the TTL was left.

# RUNS

With *--once-per* or *--once*, the database records each attempt. A period begins up to 30 seconds early, for machines whose clock is ahead.
Its key is fixed before the wait. The command gets *LEASE_RUN_KEY* and *LEASE_RUN_ATTEMPT*.

- Exit status 0 is a success. Later starts for the key exit with 0.
- Another status is a failure. So is TERM or INT to *leasectl*, as at a reboot. If the command then exits with 0, *leasectl* ends by that signal.
- A failure, a loss and a hand-over each use an attempt. If attempts are left, a waiting machine or the next start tries again.
- A program that is missing uses no attempt.
- The command may call *lease_run_finish()* itself, in the transaction of its writes. That record stays. After a recorded failure, status 0 becomes 1.
- If the record has to wait, for example for a lock, *leasectl* says so and renews the lease. It gives up with 69 after an hour, or five seconds after a signal.
- During an outage, *leasectl* tries to record a success until the lease expires, and then exits with 76. For a failure, it tries for five seconds.
- A start warns of a run that has lasted for two periods and at least an hour, and of a key that an unrelated role has used. Without *--within*, it
  also names a success whose equally long period overlaps its own.
- A key that was recorded with another length of period is refused.

# CONNECTION OPTIONS

All commands connect like *psql*(1), with its environment variables, files and connection strings, including several hosts.

*-h*, *--host*=_host_; *-p*, *--port*=_port_; *-U*, *--username*=_user_
	Server and user.

*-d*, *--dbname*=_database_
	Database name or connection string.

*-w*, *--no-password*; *-W*, *--password*
	Never asks for a password; asks for a password before connecting. In the background, *leasectl* asks after *fg*. A signal or the end of
	*--wait* ends the question.

## Versions

*leasectl* finds the extension, or else the hosted script, in any schema. If an older version lacks a function, *leasectl* names the update
and exits with 69.

## Outages

During an outage, *run*, *watch* and *--watch* retry, first twice a second and later every 30 seconds. They report the outage in one line,
and again every five minutes.

## Timeouts

*connect_timeout* is 10 seconds for each host unless you set it. For *run* it is a sixth of the TTL, but at least 2 and at most 10 seconds.

Two settings of the role disturb *leasectl run*. *statement_timeout* ends the wait for a lease, and *leasectl* then waits again at the end
of the queue. If *idle_session_timeout* is less than a third of the TTL, it ends the session before each renewal. This variable switches
both off: *PGOPTIONS="-c statement_timeout=0 -c idle_session_timeout=0"*.

# DURATIONS

A duration is a number with a unit: *us*, *ms*, *s* (the default), *min*, *h*, *d* or *w*. *1h30m*, *"5 mins"*, *PT30S* and *00:00:30* work, too.
A period may also have *months* or *years*. *1M* is ambiguous, and refused.

# SIGNALS AND TERMINAL

The command runs in its own process group, which is in the foreground if *leasectl* is. *leasectl* passes TERM, INT, HUP, QUIT, USR1, USR2
and TSTP on to this group.

- In a pipe, or in the background of a script, the command gets the terminal only when it tries to use it. A pager or the script may need
  the terminal.
- A signal that was ignored when *leasectl* started, for example by *nohup*(1), does not end the wait for a lease.
- If the command is stopped from the terminal, *leasectl* stops, too, and does not renew the lease. After a long stop the lease is lost.
- If no shell could continue the command, for example after *ssh -t*, ^Z does not stop it.

# END OF THE COMMAND

When the command has ended, the other processes of its group get the time of *--grace* to finish their work. Then
come TERM and KILL, with a message. The outcome stays the command's. *leasectl* releases the lease within five seconds.

If renewals fail, *leasectl* ends the whole group before the lease expires. It counts the TTL from the time when it *sent* the last
successful renewal, on a clock that also runs while the machine is suspended. KILL comes a fiftieth of the TTL before its end, but at least 20
and at most 500 milliseconds. TERM comes earlier by the time of *--grace*. If the server reports that the lease is lost, *leasectl* sends
TERM at once.

## Guard process

A second process, *lease-guard*, ends the group if *leasectl* cannot:

- If *leasectl* is killed, the guard sends TERM at once, and KILL after the time of *--grace*.
- If *leasectl* is stopped or stuck, the guard sends both signals before the lease expires.

*pkill leasectl* does not find the guard, but *pidof /usr/bin/leasectl* finds both processes. If both get KILL, the command continues without a lease.

## Processes that leasectl cannot end

- Processes that have left the group. Examples are *setsid*(1), daemons, and *timeout*(1) in a script without *--foreground*. The command of an
  inner *leasectl run* is another one, if it ignores TERM.
- Processes of other users, for example behind *sudo*(8).
- Work that the command has started elsewhere, such as a query in a database or a job on another host.

Use *lease_fence()* to refuse the writes of such processes.

## Containers

The first process of a container inherits processes whose parents have ended. *leasectl* reaps them, so *docker run* does not need *--init*.

Without a */proc* of its own PID namespace, *leasectl* takes zombies for running processes. Zombies in the group then delay the release
by twice the time of *--grace* and one second.

# OTHER SYSTEMS THAN LINUX

On macOS and the BSDs, *leasectl* uses portable system calls. These calls are tested only on Linux, in a build with *LEASECTL_PORTABLE=1*.
They are weaker in these points:

- *Suspend.* After the machine wakes up, *leasectl* needs up to 0.1 seconds to notice that the lease has expired, and the command runs meanwhile.
  On FreeBSD and NetBSD, the clock may stand still during a suspend. The command then runs until the next renewal finds the loss.
- *Kill by name.* The guard keeps the name of the program. So *pkill -KILL leasectl* can end both processes, and the command then continues
  without a lease. Send KILL only to a process ID.
- *Zombies* in the group can delay the release, as in a container without */proc*.
- *URG.* On macOS and OpenBSD, *leasectl run* takes each URG for a *hand-over* without an answer, and ends the command.
- *Warnings* of libpq and of the server at the start of a session go directly to standard error, even without *--verbose*. The same holds on
  Linux with another C library than glibc.

# ROLLING DEPLOYMENTS

Start the new node with *--wait forever*, without *--keep*. Then send TERM to the old *leasectl*. When its command has ended, the node that has
waited longest gets the lease at once.

# OTHER COMMANDS

*ls*
	Lists the leases, or only _NAME_. A lease without a holder shows its last owner. TAKEOVERS counts grants after an expiry, MIN MARGIN is the
	shortest time left at a renewal, and AGE the time since the last grant. *--json* prints all columns of the view *leases*, with times in
	ISO 8601 and intervals in seconds. *--watch* repeats the list. On a narrow terminal, *ls* and *runs* leave out columns and shorten values.
	A pipe gets all.

*runs*
	Lists the newest 100 runs: running, succeeded, failed, or lost with their lease. *--limit* sets another number, and 0 lists all.

*waiters*
	Lists the sessions that wait for a lease, in their order, and those that use one at this moment.

*watch*
	Prints a line for the current holder, and one for each change. *--exec* runs a shell command each time, with *LEASE_NAME*, *LEASE_STATE*
	(held, free, cooling or expired), *LEASE_TOKEN*, *LEASE_OWNER* and *LEASE_NOTE* in its environment. Several changes during one such command
	are reported as one. If a holder replaces its note, *watch* reports this within half a minute.

*break*
	Takes the lease from any holder, or ends the time of *--keep*. It does *not* stop the job, so stop the job first. It waits for
	transactions that have passed *lease_fence()*.

*reopen*
	Ends the time of *--keep*, but takes no lease from a holder. It needs the privileges of the role that held the lease last.

*hand-over*
	Gives the lease of _OWNER_ to the first session that waits for it. _OWNER_ keeps the lease if no session waits, or if this one
	cannot accept it. For example, it may wait for several leases.

	With *--to*, the owner _successor_ gets the lease. Unless it already waits with the same role, it has to ask for the lease with *lease_try()*.
	A *leasectl run* that starts later does not accept it, so the lease would be blocked for its TTL.

	The work of _OWNER_ must have stopped, and may continue only after status 1. *A hand-over without an answer is a loss.*

	The command of a run can call *leasectl hand-over "$LEASE_NAME" "$LEASE_OWNER"* between two steps, and exit if that succeeds. Without an answer,
	the call tells the process *LEASECTL_PID* to end the command. In both cases the run exits with 76. With *--also* or *--keep*, just end the
	command: a hand-over passes only one lease, and ignores *--keep*. With *--once* or *--once-per*, a hand-over uses an attempt, so the successor needs
	a higher *--attempts* than the default.

*release-all*
	Releases all leases of _OWNER_, for example after its machine has died, and prints their names. It does *not* stop the work of this owner.
	Like *hand-over*, it needs the privileges of the role that holds the lease.

*forget*
	Deletes the runs of _KEY_, by default the newest, so that it runs again. It needs the privileges of the role that ran the key.

*purge*
	Deletes idle leases and runs that are older than *--older-than*, in batches. With _NAME_, it deletes only the runs of this name.
	It keeps periods that have not ended, and the last success of each name. *--include-last* deletes that success, too, if the name has no younger run.
	With _NAME_, a message names the last success if *purge* has kept it despite its age.

	With *--prefix*, it reads and deletes only the leases and runs whose names begin with _text_, which has no wildcards and must not be empty.
	Run it each minute for names that are used once, such as one for each order. This needs version 1.4 in the database.

*doctor*
	Checks these points. *settings*, *waiters*, *rights*, *clock* and *purge* appear only with a warning or a hint, and *runs* only if there are runs.

	- *settings*: the settings of *lease* are valid. With a preloaded library, this check needs a superuser.
	- *durability*: *fsync* and *full_page_writes* are on.
	- *replication*: if the server has standbys, one is synchronous, or a recovery period follows a failover.
	- *extension*: it is installed, and not older than its files. The line shows the settings in force.
	- *recovery*: the server grants leases, and is in no recovery period.
	- *waiters*: with the hosted script, the server notices a waiting client that has gone.
	- *rights*: no role of a web API has access, no object opens what an administrator has closed, and alternating logins act as one role.
	- *margins*: at least a third of the TTL was left at each renewal.
	- *fences*: no transaction, prepared or not, has fenced or locked a lease for more than a minute.
	- *expired*: no lease expired more than a minute ago without a new holder.
	- *runs*: the last run of each job has not failed, been lost, or lasted for two periods and at least an hour.
	- *clock*: no lease or run has a time in the future.
	- *purge*: fewer than 100,000 leases or runs are older than 30 days. From a million idle leases of any age, a _hint_ shows the purge of
	  their commonest prefix. A hint does not change the exit status.

	The warnings of *margins*, *expired* and *runs* end after 7 days.

*doctor --conformance*
	Tests the promises of the connected node, not of its cluster: holders, tokens, expiry, fences, rollbacks and the clock. Run it before you rely on a hosted service
	or another engine. It takes some seconds, and prints each promise with *ok*, *broken*, or *skipped* if the version lacks it.

	It uses leases with new names, and deletes their rows at the end, also after a signal. If the role may not delete from _dist_lock_, or
	the server does not answer for 10 s, it says so and leaves them to *lease_purge()*. A pooler needs nine server connections. *--seed* repeats the order of the calls.

# EXIT STATUS

*run* exits with the status of the command, or with 128 + _n_ if signal _n_ ended the command or the wait. INT ends *leasectl* itself, so
that a shell ends its script, too. *leasectl* has these statuses of its own:

*64*
	The command line is not valid, or the server refuses a value, for example because of *lease.max_ttl*. The command was not started.

*69*
	There was no connection, the database does not have the functions, or the server answered with an error. This is also the status if the
	server does not answer within 10 seconds after the wait, or within a shorter TTL.

*75*
	The lease was not available within the time of *--wait*, or the key may not start.

*76*
	The lease was lost while the command ran. *leasectl* has ended the command, unless it had just ended itself.

*77*
	The role lacks a privilege. If a GRANT helps, *leasectl* prints the statement.

*124*
	The time of *--timeout* was over.

*126*, *127*
	The command cannot be run, or was not found. Pass a line for a shell as *sh -c* '_command_'.

The other commands exit with these statuses:

*0*, *1*
	Success. The status is 1 if *break*, *reopen*, *hand-over*, *release-all* or *forget* changed nothing. It is also 1 if *doctor* has a warning, or
	if a promise is broken.

*64*, *69*, *77*
	As for *run*.

*74*
	The output could not be written.

# EXAMPLES

On each of five machines, in *crontab*(5):

```
*/5 * * * * leasectl run report --once-per 5min -- /usr/local/bin/report
```

Run a migration on one node, while the others wait:

```
leasectl run migrate --once v42 --wait 10min -- ./migrate
```

Run a leader that tells its address, and tell the other nodes about each new leader:

```
leasectl run leader --wait forever --note "$(hostname):8080" -- ./lead
leasectl watch leader --exec './follow "$LEASE_NOTE"'
```

In a command that *leasectl* runs, replace the note:

; examples/leader/note.sh
```
psql -v name="$LEASE_NAME" -v owner="$LEASE_OWNER" <<'END'
SELECT lease_set_note(:'name', :'owner', 'half done');
END
```

Pass the fences of all leases, at the start of a transaction in such a command:

; examples/fencing/all-leases.sh
```
psql -v tokens="$LEASE_TOKENS" <<'END'
BEGIN;
SELECT lease_fence(key, value::bigint) FROM json_each_text(:'tokens');
DELETE FROM report WHERE day < current_date - 90;
COMMIT;
END
```

# SEE ALSO

*psql*(1), *flock*(1), *crontab*(5), *systemd.timer*(5)
