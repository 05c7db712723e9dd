// Package schema describes the table t to ent.
package schema

import (
	"entgo.io/ent"
	"entgo.io/ent/dialect/entsql"
	"entgo.io/ent/schema"
	"entgo.io/ent/schema/field"
)

// An Item is a row of t.
type Item struct{ ent.Schema }

func (Item) Fields() []ent.Field { return []ent.Field{field.Int64("id").StorageKey("n")} }

func (Item) Annotations() []schema.Annotation { return []schema.Annotation{entsql.Table("t")} }
