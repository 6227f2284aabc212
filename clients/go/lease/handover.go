package lease

import (
	"context"
	"database/sql"
	"errors"
)

// After these SQLSTATEs, the server has rolled the statement back. Other errors can come after the commit.
var rolledBack = []string{"0A", "22", "25006", "40001", "40P01", "42", "55P03"}

// HandOver gives the lease to the successor, or with "" to the first process in the queue. Call it between two steps of
// the work. db needs the role that has taken the lease.
//
// After true, the context of the work has ended, and Run reports no loss. After false without an error, the lease is
// still held: no process waits, or the server is in a recovery period. The error is an ErrLost if the lease had ended,
// or if the outcome is unknown. After other errors, the lease is still held.
//
// HandOver waits for the answer for one ttl, at most 10 seconds. Keep does not apply. A named successor is a SQL client
// that chooses its own owner name. HandOver needs version 1.1 of the extension.
func (l *Lease) HandOver(ctx context.Context, db *sql.DB, successor string) (bool, error) {
	if len(l.Names) > 1 {
		return false, errors.New("several leases cannot be handed over")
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
		return false, l.lose("it may have been handed over: "+oneLine(err), nil)
	case outcome == "held":
		return false, l.Err()
	case outcome == "ended":
		return false, l.lose("it has ended, or belongs to another role", nil)
	}
	loss := l.beginRelease("it was handed over") // not nil if the work has been told of one meanwhile
	l.components.renewer.remove(l)
	if loss == nil {
		l.emit("release", began)
	}
	l.endExplicitly(&ending{err: loss, state: releaseDone, result: released})
	return loss == nil, loss
}

// loseUnlessHandedOver follows a refused renewal. A hand-over may be the reason, so its answer comes first.
// The renewer does not wait for that answer.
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

// askToHandOver returns "handed over", "held" or "ended".
func (l *Lease) sendHandOver(ctx context.Context, db *sql.DB, successor string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, l.options.attemptTimeout())
	defer cancel()
	statement := l.handOverStatement(successor).in(l.server.Schema, false)
	return await(ctx, func() (outcome string, err error) {
		// A DB repeats a statement if its connection has ended, with lib/pq also after the commit. A Conn does not.
		// So only a harmless statement goes through the DB, which then drops idle connections that have ended.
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
