//go:build !unix

package triumvir

import (
	"errors"
	"net"
	"os"
	"time"
)

// isQuiet reports whether an idle socket is open, and has nothing to read. These systems have no read without a wait.
func isQuiet(socket net.Conn) bool {
	_ = socket.SetReadDeadline(time.Now().Add(100 * time.Microsecond)) // Read reports a closed socket.
	_, err := socket.Read(make([]byte, 1))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		_ = socket.Close() // A byte may be gone.
	}
	return socket.SetReadDeadline(time.Time{}) == nil
}
