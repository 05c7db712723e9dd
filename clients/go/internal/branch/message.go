package branch

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// A Message is the primary key of a row in triumvir_received, in the spelling that all packages share.
type Message struct{ Consumer, ID string }

// NewMessage spells unusual bytes as "~" and two digits. So no encoding, collation or quote can make two ids equal.
func NewMessage(consumer, id string) *Message { return &Message{stored(consumer), stored(id)} }

func stored(value string) string {
	const usual = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_/:.,@+=-"
	const lengthMax = 255
	var text []byte
	for _, c := range []byte(value) {
		if strings.IndexByte(usual, c) >= 0 {
			text = append(text, c)
		} else {
			text = fmt.Appendf(text, "~%02x", c)
		}
	}
	if len(text) <= lengthMax {
		return string(text)
	}
	end := fmt.Sprintf("~~%x", sha256.Sum256([]byte(value)))
	return string(text[:lengthMax-len(end)]) + end
}

// AlreadyDone is the error for a message whose row is committed.
func (m Message) AlreadyDone() error {
	return fmt.Errorf("%w: %s has handled the message %s", ErrAlreadyDone, m.Consumer, m.ID)
}

func (m Message) row() string {
	return fmt.Sprintf("triumvir_received WHERE consumer = '%s' AND id = '%s'", m.Consumer, m.ID)
}

const noTable = "the table for Once is missing, and this user may not create it. Create it, and grant SELECT and INSERT on it: "
