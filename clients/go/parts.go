package triumvir

import (
	"database/sql/driver"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/sqltext"
)

// A Part is what a participant does itself, with the fields of the HTTP API. Its values arrive exactly, or are refused.
type Part map[string]any

// Publish is the part of a broker.
func Publish(messages ...Message) Part { return Part{"publish": messages} }

// Request is the part of a service, which gets body as JSON.
func Request(body any) Part { return Part{"request": body} }

// SQL is a part with statements that a database's adapter runs.
func SQL(statements ...Statement) Part { return Part{"sql": statements} }

// Operations is the part of a key-value store.
func Operations(operations ...Operation) Part { return Part{"operations": operations} }

// Prepared is the part of a database where another service works with [Client.Join].
func Prepared() Part { return Part{"prepared": true} }

// fields is an encoded part.
type fields = jsontext.Fields

var (
	preparedFields = fields{"prepared": json.RawMessage("true")}
	promptFields   = fields{"prepared": jsontext.Must([]string{branch.Prompt})}
)

// The fields to which a second Add appends.
var lists = []string{"publish", "sql", "operations"}

// Add adds a part. It is encoded at once, and sent with the commit. A second [Publish], [SQL] or [Operations] appends
// to the first.
func (t *Transaction) Add(participant string, part Part) error {
	encoded, err := part.encode()
	return t.add(fmt.Sprintf("Add(%q)", participant), func() error {
		if err != nil {
			return mistakef("%s: %w", participant, err)
		}
		earlier := t.parts[participant]
		for _, list := range lists {
			if old, more := earlier[list], encoded[list]; len(earlier) == 1 && len(encoded) == 1 && isList(old) && isList(more) {
				earlier[list] = append(append(old[:len(old)-1], ','), more[1:]...)
				return nil
			}
		}
		if err := t.checkNew(participant); err != nil {
			return err
		}
		t.parts[participant] = encoded
		return nil
	})
}

// isList reports whether compact JSON is a list with entries.
func isList(text json.RawMessage) bool { return len(text) > len("[]") && text[0] == '[' }

func (p Part) encode() (encoded fields, err error) {
	if _, hasAt := p["at"]; hasAt || len(p) == 0 {
		return nil, errors.New(`a part has fields that say what to do, and none is named "at"`)
	}
	encoded = fields{}
	for name, value := range p {
		if encoded[name], err = (jsontext.Exact{}).Encode(value); err != nil {
			return nil, fmt.Errorf("%q cannot hold its value exactly: %w", name, err)
		}
		if slices.Contains(lists, name) && !isList(encoded[name]) {
			return nil, fmt.Errorf("%q is a list with at least one entry", name)
		}
	}
	return encoded, nil
}

// preparedParts names the databases where this service or another one has prepared work.
func (t *Transaction) preparedParts() (names []string) {
	for name, part := range t.parts {
		if part["prepared"] != nil {
			names = append(names, name)
		}
	}
	return set(names)
}

// document is the body of the commit request. With an empty wait, the answer comes when the commit is applied.
func (t *Transaction) document(wait string) []byte {
	body := struct {
		Parts        []fields `json:"parts"`
		FirstAttempt string   `json:"first_attempt"`
		Step         *stepEnd `json:"step,omitempty"`
		Wait         string   `json:"wait,omitempty"`
		votes
	}{Parts: []fields{}, FirstAttempt: t.firstAttempt, Wait: wait, votes: t.votes}
	for _, name := range slices.Sorted(maps.Keys(t.parts)) {
		part := maps.Clone(t.parts[name])
		part["at"] = jsontext.Must(name)
		body.Parts = append(body.Parts, part)
	}
	if r := t.attempt; r != nil {
		body.Step = &stepEnd{report{r.result, r.choice}, r.Passed(), r.NextClaim()}
	} else if len(body.Parts) == 0 {
		// Only a request with a step commits without parts.
		body.Step = &stepEnd{}
	}
	return jsontext.Must(body)
}

// A Message is published if and only if its transaction commits.
type Message struct {
	To        string            // the topic, subject or queue
	Data      any               // a string or a []byte is published as it is, and other values as JSON
	Headers   map[string]string // only Kafka takes values that are no text
	Key       string            // for Kafka and ActiveMQ
	Partition *uint32           // for Kafka
	Tombstone bool              // for Kafka: with a Key, and without Data
}

// MarshalJSON writes the form of the HTTP API.
func (m Message) MarshalJSON() ([]byte, error) {
	if m.To == "" || m.Tombstone != (m.Data == nil) || m.Tombstone && m.Key == "" {
		return nil, errors.New("a message has To, and either Data or a Tombstone with a Key")
	}
	message, headers := map[string]any{"to": m.To}, map[string]any{}
	switch data := m.Data.(type) {
	case nil:
		message["tombstone"] = true
	case []byte:
		message["base64"] = base64.StdEncoding.EncodeToString(data)
	default:
		message["data"] = data
	}
	for name, value := range m.Headers {
		headers[name], message["headers"] = textOrHex(value), headers
	}
	if m.Key != "" {
		message["key"] = textOrHex(m.Key)
	}
	if m.Partition != nil {
		message["partition"] = m.Partition
	}
	return jsontext.Exact{}.Encode(message)
}

func textOrHex(value string) any {
	if jsontext.IsText(value) {
		return value
	}
	return inHex([]byte(value))
}

func inHex(value []byte) any { return map[string]string{"hex": hex.EncodeToString(value)} }

// An Operation of a key-value store is, for example, Operation{"put": {"key": "a", "value": 1}}. Keys and values can
// be []byte.
type Operation map[string]map[string]any

// MarshalJSON writes the form of the HTTP API.
func (o Operation) MarshalJSON() ([]byte, error) {
	operation := map[string]map[string]any{}
	for verb, arguments := range o {
		operation[verb] = maps.Clone(arguments)
		for name, value := range arguments {
			if data, ok := value.([]byte); ok {
				operation[verb][name] = inHex(data)
			}
		}
	}
	return jsontext.Exact{}.Encode(operation)
}

// A Statement is SQL for a database's adapter.
type Statement struct {
	Text string
	// Params are as in database/sql. Write money as a [json.Number]: MariaDB calculates with text as with floating
	// point. MariaDB and MySQL get a [time.Time] in UTC.
	Params []any
	// ExpectRows aborts the transaction if the statement affects another number of rows.
	ExpectRows *int
}

// MarshalJSON writes the form of the HTTP API. Bytes become text that the database turns into the same bytes.
func (s Statement) MarshalJSON() ([]byte, error) {
	text, params, marks := s.Text, append([]any{}, s.Params...), questionMarks(s.Text)
	for i, param := range slices.Backward(params) {
		value, err := sqlValue(param)
		if err != nil {
			return nil, err
		}
		isMySQL := i < len(marks)
		if data, ok := value.([]byte); ok && data != nil && isMySQL {
			value, text = hex.EncodeToString(data), text[:marks[i]]+"unhex(?)"+text[marks[i]+1:]
		} else if ok && data != nil {
			value = `\x` + hex.EncodeToString(data)
		} else if moment, ok := value.(time.Time); ok && isMySQL {
			value = moment.UTC().Format("2006-01-02 15:04:05.999999999")
		}
		params[i] = value
	}
	statement := map[string]any{"text": text, "params": params}
	if s.ExpectRows != nil {
		statement["expect_rows"] = s.ExpectRows
	}
	return jsontext.Exact{}.Encode(statement)
}

func sqlValue(param any) (any, error) {
	value, err := driver.DefaultParameterConverter.ConvertValue(param)
	switch param.(type) {
	case driver.Valuer:
		return value, err
	case json.Number, json.RawMessage, float32:
		return param, nil
	}
	if err != nil {
		return param, nil // JSON may have a form for it.
	}
	return value, nil
}

// questionMarks returns the offsets of MySQL's placeholders, or nil if the text has those of PostgreSQL.
func questionMarks(text string) (marks []int) {
	for _, token := range sqltext.Tokens(text, sqltext.Postgres) {
		if token == "$1" {
			return nil
		}
	}
	for at, token := range sqltext.Tokens(text, sqltext.MySQL) {
		if token == "?" {
			marks = append(marks, at)
		}
	}
	return marks
}
