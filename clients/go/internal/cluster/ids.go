package cluster

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// Ids end up in SQL and in URLs.
var (
	idPattern  = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}$`)
	keyPattern = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}$`)
)

// CheckedID returns the id in the cluster's spelling.
func CheckedID(text string) (string, error) {
	if id := strings.ToLower(strings.TrimSpace(text)); idPattern.MatchString(id) {
		return id, nil
	}
	return "", refusedf("%.80q is not the id of a transaction, which is a UUID of version 7", text)
}

// NewKey returns the key of a one-phase commit. The cluster refuses its version, so it never calls that aborted.
func NewKey() string { return newUUID(8, time.Now().UnixMilli()) }

// IsKey reports whether text has the form of a result of NewKey.
func IsKey(text string) bool { return keyPattern.MatchString(text) }

// MillisOf returns the time of an id or a key that has been checked.
func MillisOf(id string) int64 {
	millis, _ := strconv.ParseInt(id[:8]+id[9:13], 16, 64)
	return millis
}

// A clock is the cluster's time, read from an id that it has generated. The clock of this machine may be wrong.
type clock struct {
	millis int64
	read   time.Time
}

func clockOf(id string) *clock { return &clock{MillisOf(id), time.Now()} }

// isFresh also asks the wall clock: the monotonic one stands still while the machine is suspended.
func (c *clock) isFresh() bool {
	return c != nil && max(time.Since(c.read), time.Since(c.read.Round(0))) < time.Minute
}

func (c *clock) newID() string { return newUUID(7, c.millis+time.Since(c.read).Milliseconds()) }

func newUUID(version byte, millis int64) string {
	var random [10]byte
	rand.Read(random[:])
	random[0], random[2] = version<<4|random[0]&0x0f, 0x80|random[2]&0x3f
	return fmt.Sprintf("%08x-%04x-%x-%x-%x", millis>>16, millis&0xffff, random[:2], random[2:4], random[4:])
}

// RandomID returns a UUID of version 4.
func RandomID() string { return uuid.NewV4().String() }
