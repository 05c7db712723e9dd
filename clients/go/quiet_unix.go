//go:build unix

package triumvir

import (
	"net"
	"syscall"
)

// isQuiet reports whether an idle socket is open, and has nothing to read. It does not wait.
func isQuiet(socket net.Conn) (is bool) {
	raw, err := socket.(syscall.Conn).SyscallConn()
	return err == nil && raw.Read(func(fd uintptr) bool {
		_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
		is = err == syscall.EAGAIN
		return true
	}) == nil && is
}
