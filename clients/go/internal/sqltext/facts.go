package sqltext

import (
	"slices"
	"strings"
)

// A Verb is what a text means for its transaction.
type Verb int

const (
	Other Verb = iota
	Begin
	End // a plain COMMIT or ROLLBACK, as Ends says
	Savepoint
	RollbackTo
	Release
	Several // statements, of which one is among the above
	Lock
	Set
	SetTransaction
)

// Facts are what a branch must know about a text before it is sent.
type Facts struct {
	Verb        Verb
	Ends        Ending
	Name        string // of the savepoint, or the isolation level of Begin
	SetsSession bool   // whether a setting outlasts the transaction
	MaySet      bool   // whether it has SET or set_config
	OnlyReads   bool   // whether it is one statement that writes nothing, unless a function does
	Writes      bool   // whether it is one INSERT, UPDATE, DELETE or MERGE
	HasNowait   bool
}

// Read finds the facts. In MySQL it takes only SetsSession and the count from statements after the first.
func Read(text string, dialect Dialect) Facts {
	facts := Facts{Ends: Ends(text, dialect)}
	var head []string
	count, hasControl, hasSetConfig := 0, false, false
	finish := func() {
		if len(head) == 0 {
			return
		}
		verb, name := verbOf(head)
		isLocal := len(head) > 1 && (dialect == Postgres && head[1] == "local" || head[1] == "constraints" || head[1] == "statement")
		facts.SetsSession = facts.SetsSession || verb == Set && !isLocal
		facts.OnlyReads = count == 0 && slices.Contains([]string{"select", "show", "set"}, head[0])
		facts.Writes = count == 0 && slices.Contains([]string{"insert", "update", "delete", "merge"}, head[0])
		if count++; dialect == MySQL && count > 1 {
			return
		}
		if count == 1 {
			facts.Verb, facts.Name = verb, name
		}
		// END may be that of a function's body.
		hasControl = hasControl || verb > Other && verb < Several && (verb != End || facts.Ends != None)
		facts.MaySet = dialect == Postgres && (facts.MaySet || verb == Set || hasSetConfig)
	}
	for _, token := range Tokens(text, dialect) {
		if token == ";" {
			finish()
			head = head[:0]
		} else if len(head) < 10 {
			head = append(head, strings.ToLower(token))
		}
		hasSetConfig = hasSetConfig || is(token, "set_config")
		facts.SetsSession = facts.SetsSession || hasSetConfig && is(token, "false")
		facts.HasNowait = facts.HasNowait || is(token, "nowait")
	}
	if finish(); count > 1 && hasControl {
		facts.Verb = Several
	}
	return facts
}

func verbOf(head []string) (Verb, string) {
	first, last := head[0], strings.Trim(head[len(head)-1], "\"`")
	has := func(word string) bool { return slices.Contains(head, word) }
	switch {
	case first == "begin" && !has("atomic"), first == "start" && has("transaction"):
		for _, level := range []string{"read uncommitted", "read committed", "repeatable read", "serializable"} {
			if strings.Contains(strings.Join(head, " "), level) {
				return Begin, level
			}
		}
		return Begin, ""
	case first == "rollback" && has("to"):
		return RollbackTo, last
	case first == "commit", first == "end", first == "rollback", first == "abort":
		if len(head) == 1 || len(head) == 2 && (last == "work" || last == "transaction") {
			return End, ""
		}
	case first == "savepoint":
		return Savepoint, last
	case first == "release":
		return Release, last
	case first == "lock":
		return Lock, ""
	case first == "set" && len(head) > 1 && head[1] == "transaction":
		return SetTransaction, ""
	case first == "set", first == "reset", first == "use":
		return Set, ""
	}
	return Other, ""
}

// IsCopy reports whether text is PostgreSQL's COPY.
func IsCopy(text string) bool {
	for _, token := range Tokens(text, Postgres) {
		return is(token, "copy")
	}
	return false
}
