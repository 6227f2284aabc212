package lease

import (
	"context"
	"time"
)

// This file chooses among several hosts. The drivers can insist on the primary, but cannot prefer it.
//
// Invariant: if the library chooses the host, it passes over every standby.

// openPreferringPrimary opens an own connection. The first one shows whether there are several hosts, because only the
// driver reads all settings, such as those of a service file.
func (s *source) openPreferringPrimary(ctx context.Context, timeout time.Duration) (*session, error) {
	if !s.hasSeveralHosts.Load() {
		first, err := s.open(ctx, s.own, timeout)
		if err != nil || s.primary == nil || !first.acceptsAnyOfSeveralHosts() {
			return first, err
		}
		s.hasSeveralHosts.Store(true)
		if first.isWritable(ctx, timeout) {
			return first, nil
		}
		first.end()
	}
	created, err := s.open(ctx, s.primary, timeout)
	if err != nil && !isAccessDenied(err) {
		if other := s.openUnlessStandby(ctx, timeout); other != nil {
			return other, nil
		}
	}
	return created, err
}

// openUnlessStandby connects although no host claims to be the primary, because Pgpool may pass that question to a
// standby, and PgBouncer may repeat an old response. It returns nil for a real standby, so that the caller gets the
// primary's error, and can share an existing connection if the primary is only full.
func (s *source) openUnlessStandby(ctx context.Context, timeout time.Duration) *session {
	created, err := s.open(ctx, s.own, timeout)
	if err != nil {
		return nil
	}
	if !created.isWritable(ctx, timeout) {
		created.end()
		return nil
	}
	return created
}

func (s *session) isWritable(ctx context.Context, timeout time.Duration) bool {
	response, _ := s.execute(ctx, timeout, query(sqlIsWritable))
	return response == "true"
}
