package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// Each client appends to a file of its own, for the command "tikvx audit". Package audit does the same as the command.
func ExampleWithRecord() {
	servers := served()
	defer servers.Close()
	ctx, pd := context.Background(), []string{servers.PD()}
	folder, err := os.MkdirTemp("", "records")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "calls.txt")

	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	db, err := tikvx.Open(ctx, pd, tikvx.WithRecord(file, 0.01)) // one key in a hundred
	if err != nil {
		panic(err)
	}
	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for i := range 1000 {
			if err := tx.Put(fmt.Appendf(nil, "row/%d", i), []byte("v")); err != nil {
				return err
			}
		}
		return nil
	})
	if err = errors.Join(err, db.Close(ctx), file.Close()); err != nil {
		panic(err)
	}

	source := audit.Source{Name: "calls.txt", Open: func() (io.ReadCloser, error) { return os.Open(path) }}
	report, err := audit.Check([]audit.Source{source}, record.All)
	fmt.Printf("calls=%d anomalies=%d %v\n", report.Calls, report.Anomalies, err)
	// Output: calls=1 anomalies=0 <nil>
}
