package lease

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// This file refuses a role that could start a job, but not renew, record or release it.
//
// Invariant: only an acquisition is refused, so a running job keeps its lease for as long as its renewals work.

// These are the functions that the library calls by itself, separated by commas. A role that lacks any other function
// fails before the job, or in a call of the application.
const (
	neededByAll     = "lease_token,lease_recovery_end,lease_renew,lease_renew_each,lease_release,lease_release_nowait"
	neededBySeveral = "lease_renew_all"
	neededByRuns    = "lease_run_finish,lease_fence,dist_lock_prepare_write"
)

// missing returns the qualified names of those functions that the role may not execute.
func (s *server) missing(functions string) (names []string) {
	if len(s.Forbidden) == 0 {
		return nil
	}
	for _, name := range strings.Split(functions, ",") {
		if s.Forbidden[name] {
			names = append(names, s.Schema+"."+name)
		}
	}
	return names
}

func (l *Lease) neededFunctions() string {
	switch {
	case len(l.Names) > 1:
		return neededByAll + "," + neededBySeveral
	case l.options.run.isSet():
		return neededByAll + "," + neededByRuns
	}
	return neededByAll
}

// require returns an error unless the role may execute those functions. It asks the server again before it refuses,
// because the GRANT may have run since the session was opened.
func (s *session) require(ctx context.Context, timeout time.Duration, functions string) error {
	if s.server.missing(functions) == nil {
		return nil
	}
	if err := s.identify(ctx, timeout); err != nil {
		return notSent{err}
	}
	if names := s.server.missing(functions); names != nil {
		return stateError{"42501", fmt.Sprintf("the role lacks privileges: run GRANT EXECUTE ON FUNCTION %s TO %s",
			strings.Join(names, ", "), s.server.QuotedRole)}
	}
	return nil
}
