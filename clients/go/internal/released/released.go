// Package released translates for servers below feature level 11, which have sentences where later ones have fields.
// No other package reads or writes those sentences.
package released

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

// The reasons of problems on which the module acts.
const (
	UnknownField   = "unknown-field"
	UnknownVariant = "unknown-variant"
	UnknownPath    = "unknown-path"
	BadResult      = "bad-result"
)

// Markers is a copy of the answer to GET /v1/markers, which such a server lacks.
//
//go:embed markers.json
var Markers []byte

const tookEffect = ". The step itself has taken effect"

var unknownName = regexp.MustCompile("unknown (field|variant)(?: `([^`]*)`)?")

// Reason returns the fields reason and field of a problem that lacks them. They are empty if its detail does not tell.
func Reason(status int, code, detail string) (reason, field string) {
	switch match := unknownName.FindStringSubmatch(detail); {
	case status == 400 && match != nil:
		return "unknown-" + match[1], match[2]
	case code == "TV0012" && strings.HasSuffix(detail, " does not exist"):
		return UnknownPath, ""
	case (code == "TV0012" || code == "TV0011") && strings.HasPrefix(detail, "`result`"):
		return BadResult, ""
	case code == "TV0065" && strings.HasSuffix(detail, ": its queue is full: it holds 256 signals with 64 KiB at most"):
		return "queue-full", ""
	case code == "TV0065" && strings.HasSuffix(detail, ": it is about to end, and the signal can only then start a new one"):
		return "saga-ending", ""
	case code == "TV0001" && strings.HasSuffix(detail, ": all replicas must be upgraded, and answer once"):
		return "feature-level", ""
	}
	return "", ""
}

// Level returns the feature level of an attempt that does not name it.
func Level(hasLease, hasVisit bool) int {
	switch {
	case hasVisit:
		return 9
	case hasLease:
		return 8
	}
	return 7
}

// SayTookEffect returns the text of a fatal failure that stands for the field took_effect. It is so short that
// nobody cuts its end off.
func SayTookEffect(why string) string { return fmt.Sprintf("%.230s%s", why, tookEffect) }

// SaysTookEffect reports whether the reason why a saga is stuck stands for the field took_effect.
func SaysTookEffect(stuck string) bool { return strings.HasSuffix(stuck, tookEffect) }
