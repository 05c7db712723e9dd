package branch

import "reflect"

// This module imports no driver, so the compiler cannot check what it expects of one. These functions do that first.

// method returns the zero Value unless v has this method, with this signature.
func method(v reflect.Value, name, signature string) reflect.Value {
	if v.IsValid() && (v.Kind() != reflect.Pointer || !v.IsNil()) {
		if found := v.MethodByName(name); found.IsValid() && found.Type().String() == signature {
			return found
		}
	}
	return reflect.Value{}
}

// get calls a method without arguments. It returns the zero Value if there is none with this result.
func get(v reflect.Value, name, result string) reflect.Value {
	if getter := method(v, name, "func() "+result); getter.IsValid() {
		return getter.Call(nil)[0]
	}
	return reflect.Value{}
}

// field returns the zero Value unless v is a struct, or points to one, that has this field with this type.
func field(v reflect.Value, name, typeName string) reflect.Value {
	if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
		if found := v.FieldByName(name); found.IsValid() && found.Type().String() == typeName {
			return found
		}
	}
	return reflect.Value{}
}

// hasTexts reports whether t is a struct in which these fields are strings.
func hasTexts(t reflect.Type, names ...string) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for _, name := range names {
		if field, has := t.FieldByName(name); !has || len(field.Index) != 1 || field.Type.Kind() != reflect.String {
			return false
		}
	}
	return true
}
