// Package sqltext finds the words of SQL that are outside quotes and comments.
package sqltext

import (
	"iter"
	"regexp"
	"strings"
)

// A Dialect decides what is a quote or a comment.
type Dialect int

const (
	Postgres Dialect = iota
	MySQL
)

// An Ending says how a statement ends its transaction.
type Ending int

const (
	None Ending = iota
	Commit
	Rollback
)

// Ends finds the first statement in text that would end the transaction. In MySQL it reads only one statement: END
// has other meanings there, and the server refuses these statements by itself.
func Ends(text string, dialect Dialect) Ending {
	var head [3]string
	count, inFunction := 0, false
	for _, token := range Tokens(text, dialect) {
		if token != ";" {
			if count < len(head) {
				head[count] = token
			}
			count++
			inFunction = inFunction || is(head[0], "create") && is(token, "atomic")
			continue
		}
		if end := ending(head, inFunction); end != None || dialect == MySQL {
			return end
		}
		inFunction = inFunction && !is(head[0], "end")
		head, count = [3]string{}, 0
	}
	return ending(head, inFunction)
}

// clients/statements.json has the cases for these. They match the words of a statement, each followed by a space.
var (
	endsInMariaDB = regexp.MustCompile(`^(alter|backup|cache|change|check|commit|create|drop|flush|grant|install|lock|optimize|` +
		`rename|repair|reset|revoke|rollback|start|stop|truncate|uninstall|analyze (local |no_write_to_binlog )?tables?|` +
		`load index|set password|set (.* )?autocommit) |^begin (work )?$`)
	keepsInMariaDB = regexp.MustCompile(`^((create|drop) (or replace )?(temporary|prepare)|rollback (work )?to) `)
	setStatement   = regexp.MustCompile(`^set statement .*? for `)
)

// EndsInMariaDB reports whether a statement in text would end a transaction that is not an XA transaction. It cannot
// tell what a procedure or a prepared statement does.
func EndsInMariaDB(text string) bool {
	words := ""
	for _, token := range Tokens(text+"\n;", MySQL) {
		if token == ";" {
			if words = setStatement.ReplaceAllString(words, ""); endsInMariaDB.MatchString(words) && !keepsInMariaDB.MatchString(words) {
				return true
			}
			words = ""
		} else if len(words) < 200 {
			words += strings.ToLower(token) + " "
		}
	}
	return false
}

func ending(head [3]string, inFunction bool) Ending {
	switch first := head[0]; {
	case is(first, "commit"), is(first, "end") && !inFunction, is(first, "xa") && is(head[1], "end"),
		is(first, "prepare") && is(head[1], "transaction"):
		return Commit
	case is(first, "abort"), is(first, "rollback") && !is(head[1], "to") && !is(head[2], "to"):
		return Rollback
	}
	return None
}

func is(token, word string) bool { return len(token) == len(word) && strings.EqualFold(token, word) }

// Tokens yields each word, quoted text and sign with its offset. It skips spaces, and the comments that no server executes.
func Tokens(text string, dialect Dialect) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for at, isExecuted := 0, false; at < len(text); {
			size := blank(text[at:], dialect)
			switch {
			case dialect == MySQL && text[at] == '/' && executable.MatchString(text[at:]):
				size, isExecuted = len(executable.FindString(text[at:])), true
			case isExecuted && strings.HasPrefix(text[at:], "*/"):
				size, isExecuted = len("*/"), false
			case size == 0:
				size = token(text[at:], dialect)
				if !yield(at, text[at:at+size]) {
					return
				}
			}
			at += size
		}
	}
}

var executable = regexp.MustCompile(`^/\*M?!\d*`)

// blank returns the length of the space or comment with which text begins.
func blank(text string, dialect Dialect) int {
	switch {
	case text[0] <= ' ':
		return 1
	case dialect == MySQL && (text[0] == '#' || strings.HasPrefix(text, "--") && len(text) > 2 && text[2] <= ' '):
		return through(text, 0, "\n")
	case dialect == Postgres && strings.HasPrefix(text, "--"):
		return through(text[:through(text, 0, "\n")], 0, "\r")
	case !strings.HasPrefix(text, "/*"):
		return 0
	}
	at := 2
	for depth := 1; depth > 0 && at < len(text); at++ {
		if strings.HasPrefix(text[at:], "*/") {
			depth, at = depth-1, at+1
		} else if dialect == Postgres && strings.HasPrefix(text[at:], "/*") {
			depth, at = depth+1, at+1
		}
	}
	return at
}

var dollarQuote = regexp.MustCompile(`^\$([A-Za-z_[:^ascii:]][\w[:^ascii:]]*)?\$`)

// token returns the length of the token with which text begins.
func token(text string, dialect Dialect) int {
	switch first := text[0]; {
	case first == '\'' || first == '"':
		return quoted(text, dialect == MySQL)
	case dialect == MySQL && first == '`':
		return quoted(text, false)
	case dialect == Postgres && (first == 'e' || first == 'E') && strings.HasPrefix(text[1:], "'"):
		return 1 + quoted(text[1:], true)
	case dialect == Postgres && first == '$':
		if tag := dollarQuote.FindString(text); tag != "" {
			return through(text, len(tag), tag)
		}
	}
	size := 0
	for size < len(text) && inWord(text[size]) {
		size++
	}
	return max(size, 1)
}

func inWord(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c == '$' || c >= 0x80
}

func quoted(text string, backslashes bool) int {
	for at := 1; at < len(text); at++ {
		isQuote := text[at] == text[0]
		if backslashes && text[at] == '\\' || isQuote && strings.HasPrefix(text[at+1:], text[:1]) {
			at++
		} else if isQuote {
			return at + 1
		}
	}
	return len(text)
}

// through returns the offset behind the next end, or the length of text.
func through(text string, from int, end string) int {
	_, rest, _ := strings.Cut(text[from:], end)
	return len(text) - len(rest)
}
