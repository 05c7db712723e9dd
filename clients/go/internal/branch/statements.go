package branch

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// A purpose has what errors say about a table of markers.
type purpose struct{ table, feature, tooOld string }

var (
	forSteps   = purpose{"triumvir_step", "local steps", "the attempt is more than a day old by the clock of the database"}
	forCommits = purpose{"triumvir_commit", "one-phase commits", "the clock of the database is more than an hour from that of the application"}
)

// allSQL has the form of the cluster's answer about markers, and of one-phase.json.
type allSQL struct{ Postgres, MariaDB markerSQL }

// markerSQL has the statements for a table of markers in one kind of server.
type markerSQL struct {
	Find, Insert, Read string
	Create, Confirm    []string
	HasExpired         string `json:"has_expired"`
	DeleteExpired      string `json:"delete_expired"`

	// Only one-phase commits have these.
	HasOnlyRead string   `json:"has_only_read"`
	HasStandby  string   `json:"has_standby"`
	MayInsert   string   `json:"may_insert"`
	RolledBack  []string `json:"rolled_back"`

	purpose
	// A step may change the search path, or the current database. So each statement has the table's full name.
	fullName string
}

// values has the texts for the placeholders of a statement.
type values map[string]string

var placeholder = regexp.MustCompile(`\{\w+\}`)

// placeholders has, for each statement, where they are. So no commit has to search for them.
var placeholders sync.Map

func placeholdersIn(statement string) [][]int {
	found, isKnown := placeholders.Load(statement)
	if !isKnown {
		found, _ = placeholders.LoadOrStore(statement, placeholder.FindAllStringIndex(statement, -1))
	}
	return found.([][]int)
}

// fill replaces the placeholders in one pass, because the table's name may look like one. Each value goes through write.
func (s *markerSQL) fill(given values, write func(string) string, statements ...string) (filled []string, err error) {
	for _, statement := range statements {
		var pieces []string
		from := 0
		for _, at := range placeholdersIn(statement) {
			name, text := statement[at[0]:at[1]], s.fullName
			if name != "{table}" {
				value, isGiven := given[name[1:len(name)-1]]
				if !isGiven || !isPlain(value) {
					err = fmt.Errorf("triumvir: a statement for %s cannot have %.80q as its %s", s.table, value, name)
				}
				text = write(value)
			}
			pieces, from = append(pieces, statement[from:at[0]], text), at[1]
		}
		filled = append(filled, strings.Join(append(pieces, statement[from:]), ""))
	}
	return filled, err
}

func quoted(value string) string { return "'" + value + "'" }

// isPlain reports whether a text means the same between quotes in any session.
func isPlain(text string) bool {
	return strings.Trim(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-") == ""
}
