// Package pq looks like a version of lib/pq whose notices have other fields.
package pq

import "database/sql/driver"

// Error lacks Code.
type Error struct{ State, Message string }

type conn struct {
	driver.Conn
	noticeHandler func(*Error)
}

// Conn returns a connection that is good only for a look at its type.
func Conn() driver.Conn { return &conn{noticeHandler: func(*Error) {}} }
