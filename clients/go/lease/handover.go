package lease

import (
	"context"
	"database/sql"
	"errors"
)

// These SQLSTATEs mean that the server rolled the statement back. Other errors can arrive after the commit.
var rolledBack = []string{"0A", "22", "25006", "40001", "40P01", "42", "55P03"}

// HandOver transfers the lease to the first waiter in the queue if successor is "", and otherwise to the SQL client
// with that owner name. Call it between two steps of your code. db must use the role that acquired the lease.
//
// If it returns true, the lease's context is cancelled, and Run does not report a loss. If it returns false and no
// error, you still hold the lease, because no process is waiting or the server is in a recovery period. It returns an
// ErrLost if the lease had already ended or the outcome is unknown. After any other error, you still hold the lease.
//
// HandOver times out after one TTL, or 10 seconds if that is shorter. Keep does not apply to it.
func (l *Lease) HandOver(ctx context.Context, db *sql.DB, successor string) (bool, error) {
	if len(l.Names) > 1 {
		return false, errors.New("HandOver needs a single lease")
	}
	l.endMutex.Lock()
	defer l.endMutex.Unlock()
	if err := l.Err(); err != nil {
		return false, err
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}
	began := now()
	outcome, err := l.sendHandOver(ctx, db, successor)
	switch {
	case hasState(err, rolledBack...):
		return false, err
	case err != nil:
		return false, l.lose("your hand-over may have succeeded, so stop using the lease: "+oneLine(err), nil)
	case outcome == "held":
		return false, l.Err()
	case outcome == "ended":
		return false, l.lose("it has expired, was broken, or belongs to another role", nil)
	}
	// The clock may have signalled a loss in the meantime.
	loss := l.beginRelease("this process handed it over")
	l.components.renewer.remove(l)
	if loss == nil {
		l.emit("release", began)
	}
	l.noteExplicitEnd(&ending{err: loss, state: releaseDone, result: released})
	return loss == nil, loss
}

// loseUnlessHandedOver signals the loss after a refused renewal. A hand-over in progress may be the cause, so its
// response is awaited first, without blocking the renewer.
func (l *Lease) loseUnlessHandedOver(reason string) {
	lose := func() {
		defer l.endMutex.Unlock()
		_ = l.lose(reason, nil)
	}
	if l.endMutex.TryLock() {
		lose()
		return
	}
	go func() {
		l.endMutex.Lock()
		lose()
	}()
}

// sendHandOver returns "handed over", "held" or "ended".
func (l *Lease) sendHandOver(ctx context.Context, db *sql.DB, successor string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, l.options.attemptTimeout())
	defer cancel()
	var next any
	if successor != "" {
		next = successor
	}
	statement := query(sqlHandOver, l.Name, l.Owner, next, digits(l.Token)).in(l.server.schema, false)
	return await(ctx, func() (outcome string, err error) {
		// A DB retries a statement on a broken connection, with lib/pq even after the commit, whereas a Conn does not.
		// Only a harmless statement therefore goes through the DB, which makes it drop its broken idle connections.
		_, _ = db.ExecContext(ctx, "SELECT 1")
		conn, err := db.Conn(ctx)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		err = conn.QueryRowContext(ctx, statement.text, statement.values...).Scan(&outcome)
		return outcome, err
	}, func(string) {})
}
