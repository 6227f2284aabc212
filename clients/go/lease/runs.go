package lease

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// runOptions are values for statements: strings, or nil if the option is not set.
type runOptions struct {
	key, every, zone, start, attempts any
}

// Once lets the work succeed only once for that key, on any machine. If the key has succeeded or has no attempt left, Run
// returns an ErrNotAcquired. An error or panic of the work is a failed run. The view "lease_runs" lists the runs.
// They need version 1.2 of the extension.
func Once(key string) Option { return func(o *options) { o.run.key = key } }

// OncePer is Once with the current period as the key, by the clock of the database. The key is fixed before a wait.
// A period has whole seconds, and needs a Zone above an hour. 24 hours are a day of its calendar, and weeks begin on Monday.
func OncePer(period time.Duration) Option { return func(o *options) { o.run.every = interval(period) } }

// OncePerMonths is OncePer for a period of so many months.
func OncePerMonths(months int) Option {
	return func(o *options) { o.run.every = strconv.Itoa(months) + " months" }
}

// Zone names the time zone whose wall clock the periods follow, such as "Europe/Berlin".
func Zone(name string) Option { return func(o *options) { o.run.zone = name } }

// Start moves the beginning of each period: with 3 hours, a day begins at 03:00.
func Start(offset time.Duration) Option { return func(o *options) { o.run.start = interval(offset) } }

// Attempts is how often the work may start for one key. The default is 1, because effects outside the database can repeat.
func Attempts(most int) Option { return func(o *options) { o.run.attempts = strconv.Itoa(most) } }

func (o *runOptions) isWanted() bool { return o.key != nil || o.every != nil }

// check refuses options that do not fit together. The server checks their values.
func (o *runOptions) check(names []string) error {
	var fault string
	switch {
	case o.key != nil && o.every != nil:
		fault = "a run has either Once or OncePer"
	case o.every == nil && (o.zone != nil || o.start != nil):
		fault = "the options Zone and Start need OncePer"
	case !o.isWanted() && o.attempts != nil:
		fault = "the option Attempts needs Once or OncePer"
	case o.isWanted() && len(names) > 1:
		fault = "a run has a single lease"
	case o.isWanted() && strings.ContainsRune(fmt.Sprint(o.key, o.zone), 0):
		fault = "the key and zone of a run must not contain a zero byte"
	default:
		return nil
	}
	return stateError{"22023", fault}
}

// prepareRun fixes the key. It returns an ErrNotAcquired if the key is not due.
func (l *Lease) prepareRun(ctx context.Context, s *session) error {
	run, patience := &l.options.run, l.options.answer()
	if !s.server.HasRuns { // the extension may have been updated since
		if err := s.identify(ctx, patience); err != nil {
			return err
		}
		if !s.server.HasRuns {
			return errNoRuns
		}
	}
	if run.key == nil {
		key, err := s.ask(ctx, patience, query("SELECT @.lease_period($1, $2, COALESCE($3, interval '0'))", run.every, run.zone, run.start))
		if err != nil {
			return err
		}
		run.key = key
	}
	l.RunKey = run.key.(string)
	isDue, err := s.ask(ctx, patience, query("SELECT @.lease_run_due($1, $2, COALESCE($3, 1))", l.Names[0], run.key, run.attempts))
	if err == nil && isDue != "true" {
		return l.notDue()
	}
	return err
}

func (l *Lease) notDue() error {
	return fmt.Errorf("%w: key %q has succeeded, or has no attempt left", l.notAcquired(), l.RunKey)
}

func (l *Lease) startRun() error {
	if !l.options.run.isWanted() {
		return nil
	}
	attempt, err := l.changeRun("start the run of",
		query("SELECT @.lease_run_start($1, $2, $3, COALESCE($4, 1))", l.Name, l.Owner, l.RunKey, l.options.run.attempts))
	if err != nil {
		return err
	}
	if attempt == "" {
		return l.notDue()
	}
	l.RunAttempt, err = strconv.Atoi(attempt)
	return err
}

func (l *Lease) hasOpenRun() bool { return l.RunAttempt > 0 && !l.isFinished.Load() }

// recordRun records the end of the work. After Finish, only the commit of its transaction makes the run a success.
func (l *Lease) recordRun(failure error) error {
	if l.RunAttempt == 0 || failure == nil && !l.hasOpenRun() {
		return nil
	}
	var detail any
	if failure != nil {
		detail = strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.2000v", failure), "\x00", ""), "?")
	}
	record := func(detail any) error {
		statement := l.finishStatement(detail)
		if l.isFinished.Load() { // the transaction of Finish may still be open, and then decides
			statement.text += withoutWaiting
		}
		_, err := l.changeRun("record the run of", statement)
		return err
	}
	err := record(detail)
	if hasState(err, "22P05") { // the database's encoding lacks a character of the detail
		err = record(fmt.Sprintf("%+q", detail))
	}
	return err
}

// finishStatement records a failure with that detail, or a success for nil.
func (l *Lease) finishStatement(failure any) statement {
	return query("SELECT @.lease_run_finish($1, $2, $3, $4)", l.Name, digits(l.Token), strconv.FormatBool(failure == nil), failure)
}

// changeRun sends a start or finish. It repeats the statement during an outage.
func (l *Lease) changeRun(action string, statement statement) (answer string, err error) {
	err = l.persist(action, releaseLimit, func(ctx context.Context, s *session) (err error) {
		answer, err = s.ask(ctx, never, statement)
		if l.RunAttempt > 0 && hasState(err, "55000") { // finished by the work, or by a request whose answer was lost
			return nil
		}
		return err
	})
	switch {
	case hasState(err, "LEASE"):
		err = &lossError{l.Names, oneLine(err), err}
	case err != nil:
		err = fmt.Errorf("could not %s lease %s: %w", action, title(l.Names), err)
	}
	return answer, err
}

// Finish passes the fence, and records the success of the run in the transaction of the work. So the writes of that
// transaction commit at most once for a key. If the transaction does not commit, the run is no success.
// Without Finish, Run records the outcome after the work.
func (l *Lease) Finish(ctx context.Context, tx *sql.Tx) error { return finish(ctx, l, tx.ExecContext) }

// FinishPgx is Finish for a pgx.Tx.
func FinishPgx[Tag any](ctx context.Context, l *Lease, tx PgxTx[Tag]) error {
	return finish(ctx, l, tx.Exec)
}

func finish[Result any](ctx context.Context, l *Lease, execute func(context.Context, string, ...any) (Result, error)) error {
	if l.RunAttempt == 0 {
		return errors.New("only a run with Once or OncePer can be finished")
	}
	l.isFinished.Store(true)
	return passFence(ctx, l, execute, l.finishStatement(nil))
}
