package lease

import (
	"syscall"
	"unsafe"
)

// now reads a clock that also runs while the machine is suspended.
func now() instant {
	const bootTime = 7 // CLOCK_BOOTTIME
	var reading syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, bootTime, uintptr(unsafe.Pointer(&reading)), 0)
	if errno != 0 {
		panic("lease: no clock: " + errno.Error())
	}
	return instant(reading.Nano())
}
