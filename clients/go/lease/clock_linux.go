package lease

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// A reading pairs the boot clock with Go's time just before it was read.
type reading struct {
	after time.Time
	boot  instant
}

var lastReading atomic.Pointer[reading]

// now reads a clock that keeps running while the machine is suspended. That takes a system call, so a reading is reused
// for clockReuseWindow, which is also the largest error. A suspension within that window shows on the wall clock.
func now() instant {
	at := time.Now()
	if last := lastReading.Load(); last != nil {
		if passed := at.Sub(last.after); passed < clockReuseWindow && at.UnixMilli()-last.after.UnixMilli() <= clockReuseWindow.Milliseconds() {
			return last.boot + passed
		}
	}
	const bootTime = 7 // CLOCK_BOOTTIME
	var boot syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, bootTime, uintptr(unsafe.Pointer(&boot)), 0); errno != 0 {
		panic("lease: this system must allow clock_gettime(CLOCK_BOOTTIME), but it failed: " + errno.Error())
	}
	lastReading.Store(&reading{at, instant(boot.Nano())})
	return instant(boot.Nano())
}
