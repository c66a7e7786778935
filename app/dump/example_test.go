package dump_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app/dump"
)

// open returns a client of a new simulated cluster. A program calls tikvx.Open instead.
func open() *tikvx.Client {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		log.Fatal(err)
	}
	return db
}

const users = `{"key":"user/1","value":"Ada"}
{"key":"user/2","value":"Grace"}
`

// This example copies a range into another cluster.
func Example() {
	ctx := context.Background()
	source, target := open(), open()
	defer source.Close(ctx)
	defer target.Close(ctx)
	if _, err := dump.Load(ctx, source, strings.NewReader(users), dump.LoadOptions{}); err != nil {
		log.Fatal(err)
	}

	var file bytes.Buffer
	dumped, err := dump.Write(ctx, source, &file, dump.WriteOptions{Range: tikvx.PrefixRange([]byte("user/")), Gzip: true})
	if err != nil {
		log.Fatal(err)
	}
	loaded, err := dump.Load(ctx, target, &file, dump.LoadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(dumped.Keys, "dumped,", loaded.Written, "loaded")
	// Output: 2 dumped, 2 loaded
}

// A load can be repeated, for example after an interruption. It does not replace other values without Overwrite.
func ExampleLoad() {
	ctx := context.Background()
	db := open()
	defer db.Close(ctx)

	for _, input := range []string{users, users, `{"key":"user/1","value":"Edsger"}`, users + `{"key":"user/3"}`} {
		report, err := dump.Load(ctx, db, strings.NewReader(input), dump.LoadOptions{})
		var notEmpty *dump.NotEmptyError
		var format *dump.FormatError
		switch {
		case errors.As(err, &notEmpty):
			fmt.Printf("%s has another value\n", notEmpty.Key)
		case errors.As(err, &format):
			fmt.Println(format)
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(report.Written, "written,", report.Existing, "already present")
		}
	}
	// Output:
	// 2 written, 0 already present
	// 0 written, 2 already present
	// user/1 has another value
	// line 3: no value: "value" or "value_hex" is missing
}
