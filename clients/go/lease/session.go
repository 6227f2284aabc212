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
	conn       *sql.Conn
	ownPool    *sql.DB // has no other connection; nil with the application's sql.DB
	isBorrowed bool
	isPgx      bool // version 5
	isDirect   bool // known to have no pooler in between

	server      *server // nil before identify
	statements  int     // sent so far
	idleSince   instant
	isBroken    bool
	isCancelled bool // a cancel may still hit a later statement
}

// A server tells where lease is installed, and which functions of version 1.2 it has.
type server struct {
	Schema                      string // quoted
	PID                         uint64
	HasEach, HasNowait, HasRuns bool
}

// use makes the call, after it has found the functions of lease.
func (s *session) use(ctx context.Context, t times, call func(*session) error) error {
	if s.server == nil {
		if err := s.identify(ctx, t.answer()); err != nil {
			return notAsked{err}
		}
	}
	return call(s)
}

func (s *session) identify(ctx context.Context, patience time.Duration) error {
	answer, err := s.ask(ctx, patience, statement{text: findServer})
	if err != nil {
		return err
	}
	if answer == "" {
		return errNotInstalled
	}
	found := new(server)
	if err := json.Unmarshal([]byte(answer), found); err != nil {
		return err
	}
	s.server = found
	s.isDirect = s.isPgx && s.greetedPID() == found.PID
	s.source.known.Store(found)
	return nil
}

// ask returns the first value of the answer, or "" for NULL and for no row. It returns errSilent when ctx or the patience ends.
func (s *session) ask(ctx context.Context, patience time.Duration, statement statement) (answer string, err error) {
	if patience != never {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	inlines := s.source.inlinesCalls
	if statement.isWait {
		inlines = s.source.inlinesWaits
	}
	if s.server != nil {
		statement = statement.in(s.server.Schema, inlines)
	}
	if s.isPgx {
		answer, err = s.askPgx(ctx, statement)
	} else {
		answer, err = s.askAnyDriver(ctx, statement)
	}
	s.statements++
	s.idleSince = now()
	s.isBroken = s.isBroken || isUnanswered(err) || hasMoved(err) || hasState(err, "25006") // of a standby
	return answer, err
}

func (s *session) askAnyDriver(ctx context.Context, statement statement) (string, error) {
	return await(ctx, func() (string, error) {
		var value sql.NullString
		err := s.conn.QueryRowContext(ctx, statement.text, statement.values...).Scan(&value)
		if errors.Is(err, sql.ErrNoRows) {
			err = nil
		}
		return value.String, err
	}, func(string) {})
}

// close ends the connection, or gives it back to the application. It waits until the driver has returned from its last call.
func (s *session) close() {
	s.conn.Close()
	if s.ownPool != nil {
		s.ownPool.Close()
	}
}

// discard ends the connection, also one of the application.
func (s *session) discard() {
	_ = s.conn.Raw(func(conn any) error {
		if s.isPgx {
			closePgx(conn)
		}
		return driver.ErrBadConn
	})
	s.close()
}

type result[T any] struct {
	value T
	err   error
}

// await makes a call of the driver, and does not wait for it after the end of ctx. lib/pq does not return while the
// network is silent. A result that comes too late is passed to discard.
func await[T any](ctx context.Context, call func() (T, error), discard func(T)) (T, error) {
	results := make(chan result[T])
	go func() {
		value, err := call()
		select {
		case results <- result[T]{value, err}:
		case <-ctx.Done():
			if err == nil {
				discard(value)
			}
		}
	}()
	select {
	case made := <-results:
		if made.err == nil || ctx.Err() == nil {
			return made.value, made.err
		}
	case <-ctx.Done():
	}
	var none T
	return none, errSilent
}
