package lease

import (
	"context"
	"database/sql"
	"encoding/json"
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

// A runCheck tells whether a key is due. The server words what the user has to know about it.
type runCheck struct {
	Key              string
	Due              bool
	Warning, Overlap string
}

// checkRun fixes the key. It returns an ErrNotAcquired if the key is not due.
func (a *acquisition) checkRun(ctx context.Context, s *session) error {
	if !s.server.knowsPeriods() { // the extension may have been updated since
		if err := s.identify(ctx, a.options.answer()); err != nil {
			return err
		}
		if !s.server.hasRuns() {
			return errNoRuns
		}
	}
	answer, err := s.ask(ctx, a.options.answer(), a.checkStatement(s.server))
	if serverText(err, "Detail") != "" {
		return explained{err}
	}
	warning := a.run.Warning
	if err == nil {
		err = json.Unmarshal([]byte(answer), &a.run)
	}
	if err != nil {
		return err
	}
	if a.options.run.key, a.RunKey = a.run.Key, a.run.Key; a.run.Warning != warning {
		a.leases.log.say(a.run.Warning)
	}
	if !a.run.Due {
		return a.notDue()
	}
	return nil
}

func (l *Lease) notDue() error {
	return fmt.Errorf("%w: key %q has succeeded, or has no attempt left", l.notAcquired(), l.RunKey)
}

// startRun persists, because a start whose answer is lost has used up an attempt.
func (a *acquisition) startRun() error {
	if !a.options.run.isWanted() {
		return nil
	}
	var attempt string
	err := a.persist("start the run of", a.ctx.Done(), func(ctx context.Context, s *session) (err error) {
		if attempt, err = s.ask(ctx, never, a.startStatement(s.server)); err == nil && attempt == "" && s.server.knowsPeriods() {
			_ = a.checkRun(ctx, s) // logs if an unrelated role has just done the key
		}
		return err
	})
	if err != nil {
		return err
	}
	if attempt == "" {
		return a.notDue()
	}
	if a.run.Overlap != "" {
		a.leases.log.say(a.run.Overlap)
	}
	a.RunAttempt, err = strconv.Atoi(attempt)
	return err
}

func (l *Lease) hasOpenRun() bool { return l.RunAttempt > 0 && !l.isFinished.Load() }

// recordRun records the end of the work. After Finish, only the commit of its transaction makes the run a success.
func (l *Lease) recordRun(failure error) error {
	if l.RunAttempt == 0 || failure == nil && !l.hasOpenRun() {
		return nil
	}
	if failure == nil {
		return l.persist("record the run of", nil, l.recordSuccess)
	}
	detail := strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.2000v", failure), "\x00", ""), "?")
	err := l.recordFailure(detail)
	if hasState(err, "22P05") { // the database's encoding lacks a character of the detail
		err = l.recordFailure(fmt.Sprintf("%+q", detail))
	}
	return err
}

// recordSuccess looks at the record if the server refuses: a request whose answer was lost may have written it.
func (l *Lease) recordSuccess(ctx context.Context, s *session) error {
	_, err := s.ask(ctx, never, l.finishStatement(nil))
	if hasState(err, "55000", "LEASE") {
		if isRecorded, trouble := s.ask(ctx, never, l.succeededStatement()); trouble != nil || isRecorded == "true" {
			return trouble
		}
	}
	return err
}

// recordFailure soon gives up, because a run without an outcome counts as failed, too.
func (l *Lease) recordFailure(detail string) error {
	statement := l.finishStatement(detail)
	if l.isFinished.Load() { // the transaction of Finish may still be open, and then decides
		statement.text += withoutWaiting
	}
	return l.persist("record the run of", l.ctx.Done(), func(ctx context.Context, s *session) error {
		if _, err := s.ask(ctx, never, statement); !hasState(err, "55000") { // or it has an outcome already
			return err
		}
		return nil
	})
}

// checkFinish follows the release, which shows that the transaction of Finish has ended. It returns an error if the
// server answers that this transaction has not committed.
func (l *Lease) checkFinish() error {
	if l.isFinished.Load() {
		if isRecorded, _ := l.leases.connections.ask(context.Background(), forCall, l.options.times, l.succeededStatement()); isRecorded == "false" {
			return fmt.Errorf("the run of lease %s is no success: the transaction of Finish has not committed", title(l.Names))
		}
	}
	return nil
}

// persist repeats a start or finish during an outage, as long as the lease lasts, and for one ttl at most.
// It tries for 5 seconds in any case, and no longer once hurry is closed.
func (l *Lease) persist(action string, hurry <-chan struct{}, call func(context.Context, *session) error) error {
	began := now()
	deadline := func() instant {
		if isClosed(hurry) {
			return began + releaseLimit
		}
		return clamp(l.expiresAt(), began+releaseLimit, add(began, l.options.ttl))
	}
	var outage outage
	for {
		ctx, cancel := context.WithTimeout(context.Background(), deadline()-now())
		err := l.leases.connections.call(ctx, newDemand(forCall, l.options.times), func(s *session) error {
			asking, end := context.WithTimeout(ctx, clamp(l.options.renewal(), 2*time.Second, tryLimit))
			defer end()
			return call(asking, s)
		})
		cancel()
		switch {
		case err == nil:
			return nil
		case hasState(err, "LEASE"):
			return &lossError{l.Names, oneLine(err), err}
		case !hasState(err, "55P03") || !l.isFinished.Load():
			again := outage.add(action, l, err, time.Second/2, time.Second)
			if !isFinal(err) && !hasState(err, "55000") && again < deadline() {
				sleep(nil, again)
				continue
			}
		}
		return fmt.Errorf("could not %s lease %s: %w", action, title(l.Names), explained{err})
	}
}

// Finish passes the fence, and records the success of the run in the transaction of the work. So the writes of that
// transaction commit at most once for a key. If the transaction does not commit, the run is no success, and Run returns an error.
// Without Finish, Run records the outcome after the work.
func (l *Lease) Finish(ctx context.Context, tx *sql.Tx) error { return finish(ctx, l, tx.ExecContext) }

// FinishPgx is Finish for a pgx.Tx.
func FinishPgx[Tag any](ctx context.Context, l *Lease, tx PgxTx[Tag]) error {
	return finish(ctx, l, tx.Exec)
}

// FinishGorm is Finish for a transaction of GORM.
func FinishGorm[DB GormTx[DB]](ctx context.Context, l *Lease, tx DB) error {
	found, err := txOfGorm(tx)
	if err != nil {
		return err
	}
	return finish(ctx, l, found.ExecContext)
}

func finish[Result any](ctx context.Context, l *Lease, execute func(context.Context, string, ...any) (Result, error)) error {
	if l.RunAttempt == 0 {
		return errors.New("only a run with Once or OncePer can be finished")
	}
	l.isFinished.Store(true)
	return passFence(ctx, l, execute, l.finishStatement(nil))
}
