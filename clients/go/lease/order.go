package lease

import (
	"context"
	"sync"
)

// order keeps an attempt from being refused because it has overtaken this process's release of the lease, which it could
// do on another connection while batches overlap. The goroutines that acquire and release call it.
//
// Invariant: a release never waits here, and an attempt waits only for releases of its own name.
type order struct {
	mutex sync.Mutex // It guards names and its entries.
	names map[string]*watchedName
}

// A watchedName exists for as long as an attempt or a release of the name is running.
type watchedName struct {
	watchers int
	released chan struct{} // The latest release closes it when it ends. It is nil before the first release.
}

// beginRelease holds back attempts for the name until end is called.
func (o *order) beginRelease(name string) (end func()) {
	watched, released := o.watch(name), make(chan struct{})
	o.mutex.Lock()
	defer o.mutex.Unlock()
	watched.released = released
	return func() {
		close(released)
		o.unwatch(name)
	}
}

// attempt calls send after any release of the name, unless that is late. A goroutine that a job wakes as its last step
// can get here before the job's release, so a refused attempt is repeated once if a release ran at the same time.
func (o *order) attempt(ctx context.Context, name string, send func() (grant, error)) (grant, error) {
	watched := o.watch(name)
	defer o.unwatch(name)
	earlier := o.latestRelease(watched)
	if earlier != nil {
		receive(ctx, earlier, slowBatchDelay)
	}
	isLate := earlier != nil && !isClosed(earlier)
	got, err := send()
	latest := o.latestRelease(watched)
	hasOvertaken := isLate || latest != earlier
	if isRefused := err == nil && got.tokens == ""; !isRefused || !hasOvertaken {
		return got, err
	}
	receive(ctx, latest, slowBatchDelay)
	return send()
}

func (o *order) latestRelease(watched *watchedName) <-chan struct{} {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	return watched.released
}

func (o *order) watch(name string) *watchedName {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.names == nil {
		o.names = map[string]*watchedName{}
	}
	if o.names[name] == nil {
		o.names[name] = new(watchedName)
	}
	o.names[name].watchers++
	return o.names[name]
}

func (o *order) unwatch(name string) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	o.names[name].watchers--
	if o.names[name].watchers == 0 {
		delete(o.names, name)
	}
}
