package lease

// components has the connections of one role, and everything that uses them. Only the role that acquired a lease can
// renew it, so when the application switches roles, new calls get new components, and existing leases keep theirs.
type components struct {
	connections *connections
	batches     *batches
	renewer     *renewer
	recorder    *recorder
}

func (l *Leases) newComponents() *components {
	c := newConnections(l.source, l.calls, &l.background)
	return &components{connections: c, batches: &batches{connections: c, overlap: newOverlap(c)}, renewer: newRenewer(c), recorder: newRecorder()}
}

// connections returns the connections that new calls use.
func (l *Leases) connections() *connections { return l.components.Load().connections }

// switchRole creates new components, and leaves the present ones to the leases that use them.
func (l *Leases) switchRole() { l.components.Swap(l.newComponents()).connections.retire() }
