package calls

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
)

func writeDump(ctx context.Context, t *Target, r app.KeyRange) error {
	report, err := dump.Write(ctx, t.db, io.Discard, dump.WriteOptions{Range: r, Raw: t.Raw})
	return then(err, func() error { return t.expectCount(r, int(report.Keys)) })
}

func loadDump(ctx context.Context, t *Target, r app.KeyRange) error {
	var file bytes.Buffer
	_, err := dump.Write(ctx, t.db, &file, dump.WriteOptions{Raw: t.Raw})
	if err = then(err, func() error { return t.fill(ctx, changed) }); err != nil {
		return err
	}
	_, err = dump.Load(ctx, t.db, &file, dump.LoadOptions{Range: r, Raw: t.Raw, Replace: true})
	return then(err, func() error { return t.expectData(ctx, r, original, changed) })
}

func runBackup(ctx context.Context, t *Target, r app.KeyRange) error {
	return t.backUpAndRestore(ctx, r, backup.Options{Range: r}, backup.ExportOptions{})
}

func exportBackup(ctx context.Context, t *Target, r app.KeyRange) error {
	return t.backUpAndRestore(ctx, r, backup.Options{}, backup.ExportOptions{Range: r})
}

// backUpAndRestore changes all keys while a backup follows them. It then undoes that change, and loads the backup's
// export, which must redo the change in r.
func (t *Target) backUpAndRestore(
	ctx context.Context, r app.KeyRange, opts backup.Options, export backup.ExportOptions,
) error {
	dir, err := os.MkdirTemp(t.Dir, "backup")
	if err != nil {
		return err
	}
	if err := t.changeDuringBackup(ctx, dir, opts); err != nil {
		return err
	}
	if err := t.expectRecorded(ctx, r, dir, export); err != nil {
		return err
	}
	var file bytes.Buffer
	_, err = backup.Export(ctx, os.DirFS(dir), &file, export)
	if err = then(err, func() error { return t.fill(ctx, original) }); err != nil {
		return err
	}
	_, err = dump.Load(ctx, t.db, &file, dump.LoadOptions{Replace: true})
	return then(err, func() error { return t.expectData(ctx, r, changed, original) })
}

// expectRecorded checks that a backup has a change of each key of r, and exports these keys to a file.
func (t *Target) expectRecorded(ctx context.Context, r app.KeyRange, dir string, export backup.ExportOptions) error {
	var keys []string
	_, err := backup.Changes(ctx, os.DirFS(dir), backup.ChangesOptions{Range: export.Range}, func(c backup.Change) error {
		keys = append(keys, string(c.Key))
		return nil
	})
	slices.Sort(keys)
	if err = then(err, func() error { return t.expectKeys(r, keys) }); err != nil {
		return err
	}
	opened, report, err := backup.OpenExport(ctx, os.DirFS(dir), export)
	err = then(err, func() error { return errors.Join(opened.Close(), t.expectCount(r, int(report.Keys))) })
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(t.Dir, "export")
	if err != nil {
		return err
	}
	report, err = backup.ExportToFile(ctx, os.DirFS(dir), file, export)
	return then(errors.Join(err, file.Close()), func() error { return t.expectCount(r, int(report.Keys)) })
}

func (t *Target) changeDuringBackup(ctx context.Context, dir string, opts backup.Options) error {
	following, done := make(chan struct{}), make(chan error, 1)
	signal := sync.OnceFunc(func() { close(following) })
	opts.Every, opts.OnProgress = 200*time.Millisecond, func(p backup.Progress) {
		if p.Segments > 0 {
			signal()
		}
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	t.hasBackup = true
	go func() { done <- backup.Run(running, t.db, dir, opts) }()
	select {
	case err := <-done:
		return errors.Join(errors.New("the backup has ended"), err)
	case <-following:
	}
	err := t.fill(ctx, changed)
	stop()
	return errors.Join(err, <-done)
}
