package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"time"
)

// A session is one connection to the server. One goroutine at a time uses it.
type session struct {
	source     *source
	origin     *origin
	db         *sql.DB
	conn       *sql.Conn
	pgx        *pgx          // nil for other drivers
	reclaimed  chan struct{} // asks a wait to give way
	isBorrowed bool
	isDirect   bool // known to have no pooler in between
	mayBlock   bool // the stock has another session for the renewals meanwhile

	predatesTightLimit bool // it was opened while the library did not prefer the Fallback

	server      *server // nil before identify
	statements  int     // sent so far
	idleSince   instant
	isBroken    bool
	mustDiscard bool // a cancel may still hit a later statement, or the server lacks lease
}

// A server tells where lease is installed, and which of the functions after version 1.1 the role may call.
type server struct {
	Schema string // quoted
	PID    uint64
	May    map[string]bool // has each function that exists
	Role   string          // to which a grant belongs

	user string // of the session that has asked
}

func (s *server) hasRuns() bool {
	_, exists := s.May["lease_run_start"]
	return exists
}

func (s *server) supportsPeriods() bool {
	return s.May["lease_run_check"] && s.May["lease_run_start_per"]
}
func (s *server) supportsBatches() bool {
	return s.May["lease_try_each"] && s.May["lease_release_each"]
}

// prepare finds the functions of lease before the first statement.
func (s *session) prepare(ctx context.Context, timeout time.Duration) error {
	if s.server != nil {
		return nil
	}
	if err := s.identify(ctx, timeout); err != nil {
		s.mustDiscard = true
		return notSent{err}
	}
	return nil
}

func (s *session) identify(ctx context.Context, timeout time.Duration) error {
	response, err := s.execute(ctx, timeout, statement{text: findServer})
	if err != nil {
		return err
	}
	if response == "" {
		return errNotInstalled
	}
	found := new(server)
	if err := json.Unmarshal([]byte(response), found); err != nil {
		return err
	}
	s.server, found.user = found, s.user()
	s.isDirect = s.announcedPID() == found.PID // a pooler invents the PID of the login
	s.source.known.Store(found)
	return nil
}

// ask returns the first value of the answer, or "" for NULL and for no row. It returns errSilent when ctx or the patience
// ends. It repeats a statement that has failed to serialize, as those of the hosted script can above READ COMMITTED.
func (s *session) execute(ctx context.Context, timeout time.Duration, statement statement) (response string, err error) {
	if ctx.Err() != nil {
		return "", notSent{errTimedOut}
	}
	if timeout != never {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	inlines := s.origin.inlinesCalls
	if statement.isWait {
		inlines = s.origin.inlinesWaits
	}
	if s.server != nil {
		statement = statement.in(s.server.Schema, inlines)
	}
	for delay := time.Duration(0); ; delay = serializationBackoff.clamp(2 * delay) {
		if s.pgx != nil && s.pgx.unprepared != nil {
			response, err = s.executePgx(ctx, statement)
		} else {
			response, err = s.executeAnyDriver(ctx, statement)
		}
		if !hasState(err, "40001") || statement.isWait || !sleep(ctx.Done(), now()+delay) {
			break
		}
	}
	s.statements++
	s.idleSince = now()
	if leavesInDoubt(err) || hasMoved(err) || hasState(err, "25006", "42704") { // of a standby, and after DROP ROLE
		s.isBroken = true
		s.source.known.Store(nil)
	}
	return response, err
}

func (s *session) executeAnyDriver(ctx context.Context, statement statement) (string, error) {
	return await(ctx, func() (string, error) {
		var value sql.NullString
		err := s.conn.QueryRowContext(ctx, statement.text, statement.values...).Scan(&value)
		if errors.Is(err, sql.ErrNoRows) {
			err = nil
		}
		return value.String, err
	}, func(string) {})
}

// reclaim asks the wait on this session to give way. Any goroutine may call it.
func (s *session) reclaim() {
	select {
	case s.reclaimed <- struct{}{}:
	default:
	}
}

// cancelNatively cancels the running statement without a second session. It returns whether the server has confirmed that.
func (s *session) cancelNatively() bool {
	if s.pgx == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	_, err := await(ctx, func() (bool, error) { return true, s.pgx.conn.CancelRequest(context.Background()) }, func(bool) {})
	return err == nil
}

// close ends the connection, or gives it back to the application. It waits until the driver has returned from its last call.
func (s *session) close() {
	s.conn.Close()
	s.closeDB()
}

// end closes a session that the stock does not have.
func (s *session) end() {
	if s.isBroken {
		s.discard()
	} else {
		s.close()
	}
}

func (s *session) closeDB() {
	if s.origin.db == nil {
		s.db.Close()
	}
}

// discard ends the connection, also one of the application. It waits a while for the cancel request that a driver sends
// for a statement without an answer: pgbouncer 1.18 crashes if the process exits during that request.
func (s *session) discard() {
	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	_, _ = await(ctx, func() (bool, error) {
		_ = s.conn.Raw(func(any) error {
			if s.pgx != nil {
				_ = s.pgx.conn.Close(ctx) // or a pgxpool would use it again
			}
			return driver.ErrBadConn
		})
		s.close()
		if s.pgx != nil {
			<-s.pgx.conn.CleanupDone()
		}
		return true, nil
	}, func(bool) {})
}

type callResult[T any] struct {
	value T
	err   error
}

// await makes a call of the driver, and does not wait for it after the end of ctx. lib/pq does not return while the
// network is silent. A result that comes too late is passed to late.
func await[T any](ctx context.Context, call func() (T, error), late func(T)) (T, error) {
	results := make(chan callResult[T])
	go func() {
		value, err := call()
		select {
		case results <- callResult[T]{value, err}:
		case <-ctx.Done():
			if err == nil {
				late(value)
			}
		}
	}()
	select {
	case result := <-results:
		if deadline, has := ctx.Deadline(); has && !time.Now().Before(deadline) {
			<-ctx.Done() // a driver's own timer for the deadline can fire before that of the context
		}
		if result.err == nil || ctx.Err() == nil {
			return result.value, result.err
		}
	case <-ctx.Done():
	}
	var none T
	return none, errTimedOut
}
