package lease

import "context"

// FreeAll is for the start of an application's test. The library commits on its own connections, so the rollback of
// a test's transaction frees nothing.
//
// FreeAll releases the leases of all processes, ends their cooling times, and forgets their runs. It leaves out
// roles whose privileges the caller lacks, and needs version 1.1 of the extension. Never call it in production.
func (l *Leases) FreeAll(ctx context.Context) error {
	for _, lease := range l.clock.all() {
		lease.loseForTest()
	}
	const mine = " AND pg_catalog.pg_has_role(role, 'USAGE')"
	return l.connections().with(ctx, newRequest(forCall, defaultTimeouts), func(s *session) error {
		texts := []string{
			"SELECT pg_catalog.count(@.lease_release(name, owner)) FROM @.leases WHERE state" + equals + "'held'" + mine,
			"SELECT pg_catalog.count(@.lease_reopen(name)) FROM @.leases WHERE state" + equals + "'cooling'" + mine,
		}
		if s.server.hasRuns() {
			texts = append(texts, "SELECT pg_catalog.count(@.lease_run_forget(name, key))"+
				" FROM (SELECT DISTINCT name, key FROM @.lease_runs WHERE owner IS NOT NULL) AS run")
		}
		for _, text := range texts {
			if _, err := s.execute(ctx, statementTimeout, query(text)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Lose is for an application's test of a loss. It tells the work that holds this name through l that its lease is lost,
// and ends the tenure on the server. It returns false if there is no such work.
func (l *Leases) Lose(name string) bool {
	for _, lease := range l.clock.all() {
		if lease.hasName(name) && lease.loseForTest() {
			_ = lease.Release() // returns the loss
			return true
		}
	}
	return false
}

func (l *Lease) loseForTest() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.state == stateHeld && l.signalLoss("a test has ended it", nil) != nil
}
