// Uses the registry at the URL in its argument through franz-go's sr, and prints one line for each step.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, client := context.Background(), must(sr.NewClient(sr.URLs(os.Args[1])))
	record := func(fields string) sr.Schema {
		return sr.Schema{Schema: `{"type":"record","name":"Go","fields":[` + fields + `]}`}
	}
	inner := must(client.CreateSchema(ctx, "go/inner", sr.Schema{Schema: `{"type":"fixed","name":"Inner","size":1}`}))
	outer := record(`{"name":"a","type":"Inner"}`)
	outer.References = []sr.SchemaReference{{Name: "Inner", Subject: inner.Subject, Version: inner.Version}}
	created := must(client.CreateSchema(ctx, "go-value", outer))
	fmt.Println("created", created.Subject, created.Version)
	fmt.Println("lookup", must(client.LookupSchema(ctx, "go-value", outer)).ID == created.ID)
	fmt.Println("by id", must(client.SchemaByID(ctx, created.ID)).References[0].Subject)
	fmt.Println("referenced by", must(client.SchemaReferences(ctx, inner.Subject, 1))[0].Subject)

	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "go-value", -1, record(`{"name":"b","type":"int"}`)))
	fmt.Println("compatible", verdict.Is, len(verdict.Messages) > 0)
	set := client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "go-value")[0]
	fmt.Println("level", set.Err, client.Compatibility(ctx, "go-value")[0].Level)
	fmt.Println("mode", client.SetMode(ctx, sr.ModeImport, "go-imported")[0].Mode)
	imported := must(client.CreateSchemaWithIDAndVersion(ctx, "go-imported", record(""), 7000, 3))
	fmt.Println("imported", imported.ID, imported.Version)
	fmt.Println("deleted", must(client.DeleteSubject(ctx, "go-value", sr.SoftDelete)), must(client.DeleteSubject(ctx, "go-value", sr.HardDelete)))
}
