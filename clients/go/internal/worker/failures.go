package worker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// How much of a traceback's beginning, and of its end, is sent. The cluster keeps less.
const tracebackHalf = 4 << 10

// IsOnly reports whether each innermost cause of err matches.
func IsOnly(err error, matches func(error) bool) bool {
	causes := causesOf(err)
	if len(causes) == 0 {
		return matches(err)
	}
	return !slices.ContainsFunc(causes, func(err error) bool { return !IsOnly(err, matches) })
}

// Summary returns one line of text, without a stack.
func Summary(err error) string {
	why, _, _ := strings.Cut(fmt.Sprintf("%.1000v", err), "\ngoroutine ")
	why = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(why, "\uFFFD"), unicode.IsControl), " ")
	return cmp.Or(strings.TrimSpace(why), "the worker gave no reason")
}

// Traceback has the error with its stack, if it has one, and the types of its causes.
func Traceback(err error) string {
	text := fmt.Sprintf("%T: %+[1]v", err)
	for causes := causesOf(err); len(causes) > 0 && len(text) < 4*tracebackHalf; causes = append(causesOf(causes[0]), causes[1:]...) {
		text += fmt.Sprintf("\ncaused by %T: %+[1]v", causes[0])
	}
	if len(text) > 2*tracebackHalf {
		return text[:tracebackHalf] + "\n…\n" + text[len(text)-tracebackHalf:]
	}
	return text
}

func causesOf(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.Clone(joined.Unwrap())
	}
	if cause := errors.Unwrap(err); cause != nil {
		return []error{cause}
	}
	return nil
}
