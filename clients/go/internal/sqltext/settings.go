package sqltext

import (
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var settingName = regexp.MustCompile(`^[\w.$]+$`)

// The words of SET that are not the name of their setting. A new session user also resets the role.
var spellings = map[string][]string{
	"time": {"timezone"}, "schema": {"search_path"}, "names": {"client_encoding"}, "xml": {"xmloption"},
	"session": {"role", "session_authorization"}, "session_authorization": {"role", "session_authorization"},
}

// Settings returns the names of the settings that a text for PostgreSQL changes until the end of its transaction, and
// whether set_config changes one for longer. The arguments are those of its placeholders.
func Settings(text string, args []any) (local []string, setsSession bool) {
	var tokens []string
	for _, token := range Tokens(text, Postgres) {
		tokens = append(tokens, strings.ToLower(token))
	}
	for at, token := range tokens {
		switch rest := tokens[at+1:]; {
		case len(rest) < 2:
		case token == "set" && rest[0] == "local" && (at == 0 || tokens[at-1] == ";"):
			name := rest[1]
			for rest = rest[2:]; len(rest) > 1 && rest[0] == "."; rest = rest[2:] {
				name += "." + rest[1]
			}
			if name = strings.ReplaceAll(name, `"`, ""); spellings[name] != nil {
				local = append(local, spellings[name]...)
			} else {
				local = append(local, name)
			}
		case token == "set_config" && rest[0] == "(":
			if given := arguments(rest[1:]); len(given) != 3 {
				continue
			} else if scope := valueOf(given[2], args); slices.Contains([]string{"false", "f", "off", "0"}, scope) {
				setsSession = true
			} else {
				local = append(local, valueOf(given[0], args))
			}
		}
	}
	return slices.DeleteFunc(local, func(name string) bool {
		return !settingName.MatchString(name) || slices.Contains(irreversible, name)
	}), setsSession
}

var irreversible = []string{"seed", "transaction", "transaction_isolation", "transaction_read_only", "transaction_deferrable"}

// arguments splits the tokens behind the opening parenthesis of a call.
func arguments(tokens []string) (all [][]string) {
	depth, from := 0, 0
	for at, token := range tokens {
		switch {
		case token == "(" || token == "[":
			depth++
		case depth > 0 && (token == ")" || token == "]"):
			depth--
		case depth == 0 && token == ",":
			all, from = append(all, tokens[from:at]), at+1
		case token == ")":
			return append(all, tokens[from:at])
		}
	}
	return nil
}

// valueOf returns a literal, a truth value or a bound argument, each perhaps with a cast. Anything else gives "".
func valueOf(tokens []string, args []any) string {
	if len(tokens) != 1 && (len(tokens) != 4 || tokens[1] != ":") {
		return ""
	}
	token := tokens[0]
	if token[0] == '\'' || token == "true" || token == "false" {
		return strings.Trim(token, "'")
	}
	if number, _ := strconv.Atoi(token[1:]); token[0] == '$' && number > 0 && number <= len(args) {
		switch value := reflect.Indirect(reflect.ValueOf(args[number-1])); value.Kind() {
		case reflect.String:
			return strings.ToLower(value.String())
		case reflect.Bool:
			return strconv.FormatBool(value.Bool())
		}
	}
	return ""
}
