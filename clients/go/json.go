package triumvir

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"unicode/utf8"
)

func encode(value any) (json.RawMessage, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(text.Bytes()), err
}

// mustEncode is for the package's own values.
func mustEncode(value any) json.RawMessage {
	text, err := encode(value)
	if err != nil {
		panic(err)
	}
	return text
}

// decode keeps numbers exact: where into has no type for one, it is a [json.Number].
func decode(text json.RawMessage, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

// An exact encoder refuses what encoding/json would change silently.
type exact struct {
	allowsBytes bool // as base64, where Go decodes them again
}

func (e exact) encode(value any) (json.RawMessage, error) {
	// First, because it refuses cycles.
	text, err := encode(value)
	if err != nil {
		return nil, err
	}
	return text, e.check(reflect.ValueOf(value))
}

func (e exact) check(value reflect.Value) (err error) {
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
		if value.Kind() == reflect.Slice && value.Type().Elem() == reflect.TypeFor[byte]() && value.Len() > 0 && !e.allowsBytes {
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

func (e exact) checkStruct(value reflect.Value) (err error) {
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
