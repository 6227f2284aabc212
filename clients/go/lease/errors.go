package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

var (
	// ErrNotAcquired is returned if another owner had the lease until the end of the wait. It is also returned if the
	// key of Once or OncePer has succeeded, or has no attempt left.
	ErrNotAcquired = errors.New("lease is not available")
	// ErrLost is returned if the lease was lost before the work ended.
	ErrLost = errors.New("lost lease")
	// ErrClosed is returned if the work did not run because of Shutdown.
	ErrClosed = errors.New("the leases are shut down")

	errTimedOut     = errors.New("the server did not answer in time")
	errNoConnection = errors.New("no connection became available in time")
	errPoolIsFull   = fmt.Errorf("%w: all of the application's pool are in use, or the server is silent; "+
		"with lease.Open or lease.OpenConnector, leases have connections of their own", errNoConnection)
	errPoolHasLimit = fmt.Errorf("%w: all of the application's pool are in use, "+
		"and the CONNECTION LIMIT of the role or database allows no other", errNoConnection)
	errNotInstalled = stateError{"42704", "the database has no leases: run CREATE EXTENSION lease, or the script lease-hosted.sql"}
	errNoRuns       = stateError{"0A000", "runs need version 1.2 of lease: run ALTER EXTENSION lease UPDATE, or the current hosted script"}
)

// A stateError has a SQLSTATE, as the errors of the server do.
type stateError struct{ state, message string }

func (e stateError) Error() string    { return e.message }
func (e stateError) SQLState() string { return e.state }

// A lossError is an ErrLost. It wraps the error of the driver that showed the loss, if there is one.
type lossError struct {
	names  []string
	reason string
	cause  error
}

func (e *lossError) Error() string {
	return ErrLost.Error() + " " + quoteNames(e.names) + ": " + e.reason
}
func (e *lossError) Is(target error) bool { return target == ErrLost }

func (e *lossError) Unwrap() error {
	if e.cause == nil {
		return ErrLost
	}
	return e.cause
}

const roleAdvice = "let all logins of the application use one role, with ALTER ROLE .. SET role"

// whyRefused explains why a session of that server was told that the lease is not held.
func (l *Lease) explainRefusal(responder *server, usual string) string {
	if responder == nil || responder.Role == l.server.Role {
		return usual
	}
	return fmt.Sprintf("role %q has taken it, but the login now has role %q: %s", l.server.Role, responder.Role, roleAdvice)
}

// A slowLogin has not ended in time.
type slowConnect struct{ error }

func (e slowConnect) Unwrap() error { return e.error }

func (e slowConnect) Error() string {
	return e.error.Error() + "; the driver's setting connect_timeout can give the login more time"
}

// title returns the names for a message.
func quoteNames(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, ", ")
}

type serverError interface{ SQLState() string }

// oneLine returns the message of an error, with the server's detail and hint, which the drivers leave out.
func oneLine(err error) string {
	text := err.Error() + " " + serverText(err, "Detail") + " " + serverText(err, "Hint")
	return strings.Join(strings.Fields(text), " ")
}

// serverText returns a field of an error of the server, or "".
func serverText(err error, name string) (text string) {
	var refusal serverError
	if errors.As(err, &refusal) {
		text, _ = valueOf(refusal, name).(string)
	}
	return text
}

// An explained error shows the detail and hint of the server.
type detailedError struct{ error }

func (e detailedError) Error() string { return oneLine(e.error) }
func (e detailedError) Unwrap() error { return e.error }

// sqlstate returns the SQLSTATE of an error of the server, or "".
func sqlstate(err error) string {
	if err == nil {
		return ""
	}
	var refusal serverError
	if errors.As(err, &refusal) {
		return refusal.SQLState()
	}
	return ""
}

// hasState returns whether the SQLSTATE of an error begins with one of these.
func hasState(err error, beginnings ...string) bool {
	state := sqlstate(err)
	for _, beginning := range beginnings {
		if strings.HasPrefix(state, beginning) {
			return true
		}
	}
	return false
}

// A notAsked error came before the server was asked.
type notSent struct{ error }

func (e notSent) Unwrap() error { return e.error }

// isUnanswered returns whether the connection has failed, so that the server may have done what it was asked.
func leavesInDoubt(err error) bool {
	// 57P: the server shuts down, or has ended the session. 08: a pooler has lost its server.
	return err != nil && !errors.As(err, &notSent{}) && (sqlstate(err) == "" || hasState(err, "57P", "08"))
}

func isUnresponsive(err error) bool { return errors.Is(err, errTimedOut) }

func isTimeout(err error) bool {
	var limited interface{ Timeout() bool }
	return isUnresponsive(err) || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &limited) && limited.Timeout()
}

// isShortage returns whether the pool or the server had no room for a connection.
func isOutOfConnections(err error) bool {
	return errors.Is(err, errNoConnection) || hasState(err, "53300")
}

// isFinal returns whether the same statement would fail again.
func isPermanent(err error) bool { return hasState(err, "22", "42", "0A") }

// isFunctionUnavailable reports whether a function that the session found earlier is now missing or forbidden. Behind a
// pooler, the next server connection can have an older library, and a role can lose its privileges.
func isFunctionUnavailable(err error) bool { return hasState(err, "42883", "42501") }

// hasMoved returns whether lease is no longer in the schema in which the connection has found it.
func hasMoved(err error) bool { return hasState(err, "42883", "3F000") }

// refusesLogin returns whether the server refuses the user, the password or the name of the database.
func isAccessDenied(err error) bool { return hasState(err, "28", "3D000") }

// isCancellation returns whether an error of the work only says that its context has ended.
func isCancellation(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, sql.ErrTxDone) || hasState(err, "57014")
}

// followsCancellation returns whether an error of the work tells of a connection or transaction that a driver
// gives up when a context ends.
func followsCancellation(err error) bool {
	var ofPgx interface{ SafeToRetry() bool }
	return errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) || errors.Is(err, net.ErrClosed) ||
		hasState(err, "25P02") || errors.As(err, &ofPgx)
}
