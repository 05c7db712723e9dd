package branch

import (
	"fmt"
	"regexp"
	"strings"
)

// markerSQL has the statements for triumvir_step that the cluster hands out for one kind of server.
type markerSQL struct {
	Find, Insert, Read string
	Create, Confirm    []string
	HasExpired         string `json:"has_expired"`
	DeleteExpired      string `json:"delete_expired"`

	// A step may change the search path, or the current database. So each statement has the table's full name.
	fullName string
}

// values has the texts for the placeholders of a statement.
type values map[string]string

var placeholder = regexp.MustCompile(`\{\w+\}`)

// fill replaces the placeholders in one pass, because the table's name may look like one. Each value goes through write.
func (s *markerSQL) fill(given values, write func(string) string, statements ...string) (filled []string, err error) {
	for _, statement := range statements {
		filled = append(filled, placeholder.ReplaceAllStringFunc(statement, func(name string) string {
			if name == "{table}" {
				return s.fullName
			}
			value, isGiven := given[name[1:len(name)-1]]
			if !isGiven || !isPlain(value) {
				err = fmt.Errorf("triumvir: a statement for triumvir_step cannot have %.80q as its %s", value, name)
			}
			return write(value)
		}))
	}
	return filled, err
}

func quoted(value string) string { return "'" + value + "'" }

// isPlain reports whether a text means the same between quotes in any session.
func isPlain(text string) bool {
	return strings.Trim(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-") == ""
}
