package lease

// A link has the connections of one role, and the parts that use them. A lease belongs to the role that has taken it.
// So if the application gets another role, new calls get a new link, and each lease keeps its own.
type components struct {
	connections *connections
	batches     *batches
	renewer     *renewer
	recorder    *recorder
}

func (l *Leases) newComponents() *components {
	c := newConnections(l.source, l.calls, &l.background)
	return &components{connections: c, batches: &batches{connections: c}, renewer: newRenewer(c), recorder: newRecorder()}
}

// connections returns those for new calls.
func (l *Leases) connections() *connections { return l.components.Load().connections }

// followRole leaves the present connections to the leases that have them.
func (l *Leases) switchRole() { l.components.Swap(l.newComponents()).connections.retire() }
