package tests

import (
	"encoding/json"
	"os"
	"slices"
	"testing"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/sqltext"
)

// A statementCase is one of the texts that all packages share. The file explains itself.
type statementCase struct {
	Name, Server, SQL, Savepoint, Isolation string
	Kinds                                   []string
}

var verbs = map[string]sqltext.Verb{
	"begin": sqltext.Begin, "commit": sqltext.End, "rollback": sqltext.End, "savepoint": sqltext.Savepoint,
	"release": sqltext.Release, "rollback-to": sqltext.RollbackTo, "isolate": sqltext.SetTransaction,
	"set-session": sqltext.Set, "set-local": sqltext.Set, "lock": sqltext.Lock,
}

func (c statementCase) check(t *testing.T, dialect sqltext.Dialect) {
	facts, verb, read := sqltext.Read(c.SQL, dialect), verbs[c.Kinds[0]], c.Kinds
	if dialect == sqltext.MySQL {
		read = read[:1]
	}
	has := func(kinds ...string) bool {
		return slices.ContainsFunc(read, func(kind string) bool { return slices.Contains(kinds, kind) })
	}
	if len(c.Kinds) > 1 && has("begin", "commit", "rollback", "savepoint", "release", "rollback-to") {
		verb = sqltext.Several
	}
	equal(t, facts.Verb, verb)
	equal(t, facts.Name, c.Savepoint+c.Isolation)
	equal(t, facts.SetsSession, slices.Contains(c.Kinds, "set-session"))
	equal(t, facts.Ends != sqltext.None, has("commit", "rollback", "other-end"))
	if !has("other-end") {
		equal(t, facts.Ends == sqltext.Rollback, has("rollback"))
	}
}

func TestTheSharedStatements(t *testing.T) {
	var shared struct{ Cases []statementCase }
	ok(t, json.Unmarshal(must(os.ReadFile("../../statements.json")), &shared))
	equal(t, len(shared.Cases) > 0, true)
	for _, c := range shared.Cases {
		for server, dialect := range map[string]sqltext.Dialect{"postgres": sqltext.Postgres, "mariadb": sqltext.MySQL} {
			if c.Server == server || c.Server == "both" {
				t.Run(server+"/"+c.Name, func(t *testing.T) { c.check(t, dialect) })
			}
		}
	}
}

// Proves: the package refuses the same statements, and retries after the same errors, as the others.
func TestTheSharedFactsAboutMariaDB(t *testing.T) {
	var shared struct {
		WithoutXA map[string][]string `json:"without_xa"`
		Errors    map[string][]uint16
	}
	ok(t, json.Unmarshal(must(os.ReadFile("../../statements.json")), &shared))
	ends, transient := shared.WithoutXA["ends"], shared.Errors["transient"]
	keeps := func(text string) bool { return !sqltext.EndsInMariaDB(text) }
	equal(t, slices.DeleteFunc(slices.Concat(ends, shared.WithoutXA["keeps"]), keeps), ends)
	isFinal := func(number uint16) bool { return !branch.Transient(&MySQLError{Number: number}, false) }
	equal(t, slices.DeleteFunc(slices.Concat(transient, shared.Errors["final"]), isFinal), transient)
}

func TestTheCopyOfTheStatementsForOnePhase(t *testing.T) {
	equal(t, string(must(os.ReadFile("../internal/branch/one-phase.json"))), string(must(os.ReadFile("../../one-phase.json"))))
}
