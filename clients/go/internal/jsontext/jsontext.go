// Package jsontext encodes values so that they arrive exactly.
package jsontext

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

func encode(value any) (json.RawMessage, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(text.Bytes()), err
}

// Must is for the package's own values.
func Must(value any) json.RawMessage {
	text, err := encode(value)
	if err != nil {
		panic(err)
	}
	return text
}

// Decode keeps numbers exact: where into has no type for one, it is a [json.Number].
func Decode(text json.RawMessage, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

const depthMax = 32

// It matches each escape of a string. Only half of a surrogate pair fills the group.
var escapePattern = regexp.MustCompile(`(?i)\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f])|.)`)

// CheckData refuses the JSON that the cluster would refuse as a value of a saga.
func CheckData(text json.RawMessage) error {
	if !utf8.Valid(text) {
		return errors.New("it is not UTF-8")
	}
	for _, escape := range escapePattern.FindAllSubmatch(text, -1) {
		if escape[1] != nil {
			return errors.New("it has half of a surrogate pair")
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return checkShape(decoder, 0)
}

// checkShape reads one value of valid JSON.
func checkShape(decoder *json.Decoder, depth int) error {
	if depth > depthMax {
		return fmt.Errorf("it is nested more than %d levels deep", depthMax)
	}
	first, err := decoder.Token()
	if _, isNested := first.(json.Delim); !isNested {
		return err
	}
	for keys := map[json.Token]bool{}; decoder.More(); {
		if first == json.Delim('{') {
			key, _ := decoder.Token()
			if keys[key] {
				return fmt.Errorf("it has the duplicate key %.60q", key)
			}
			keys[key] = true
		}
		if err := checkShape(decoder, depth+1); err != nil {
			return err
		}
	}
	_, err = decoder.Token()
	return err
}

// An Exact encoder refuses what encoding/json would change silently.
type Exact struct {
	AllowsBytes bool // as base64, where Go decodes them again
}

func (e Exact) Encode(value any) (json.RawMessage, error) {
	// First, because it refuses cycles.
	text, err := encode(value)
	if err != nil {
		return nil, err
	}
	return text, e.check(reflect.ValueOf(value))
}

func (e Exact) check(value reflect.Value) (err error) {
	if !value.IsValid() || encodesItself(value.Type()) || value.CanAddr() && encodesItself(value.Addr().Type()) {
		return nil
	}
	switch value.Kind() {
	case reflect.String:
		if !utf8.ValidString(value.String()) {
			return fmt.Errorf("%.60q is not UTF-8", value.String())
		}
	case reflect.Pointer, reflect.Interface:
		return e.check(value.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		if value.Kind() == reflect.Slice && value.Type().Elem() == reflect.TypeFor[byte]() && value.Len() > 0 && !e.AllowsBytes {
			return errors.New("JSON has no bytes: encode them as text, or use json.RawMessage")
		}
		for key, item := range value.Seq2() {
			err = cmp.Or(err, e.check(key), e.check(item))
		}
	case reflect.Struct:
		return e.checkStruct(value)
	}
	return err
}

func (e Exact) checkStruct(value reflect.Value) (err error) {
	isHidden := value.NumField() > 0
	for _, field := range reflect.VisibleFields(value.Type()) {
		isHidden = isHidden && !field.IsExported()
		item, isMissing := value.FieldByIndexErr(field.Index)
		isLeftOut := field.Tag.Get("json") == "-" || value.Type().Field(field.Index[0]).Tag.Get("json") == "-"
		if isMissing == nil && field.IsExported() && !field.Anonymous && !isLeftOut {
			err = cmp.Or(err, e.check(item))
		}
	}
	if isHidden {
		return fmt.Errorf("%v has no exported fields", value.Type())
	}
	return err
}

func encodesItself(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// Fields is an object whose values are encoded already.
type Fields map[string]json.RawMessage

// IsText reports whether the value is UTF-8 without control characters.
func IsText(value string) bool {
	return utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
}
