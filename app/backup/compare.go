package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// checksumAt returns the checksum of the pairs that the folder restores at a timestamp. It reads each file once, unless
// one is damaged.
func (f *folder) checksumAt(ctx context.Context, at ports.Timestamp, tempDir string) (string, error) {
	var sum *dumpfile.Checksum
	err := f.tryBases(func() error {
		m, err := f.prepare(ctx, ExportOptions{At: at, TempDir: tempDir}, false)
		if err != nil {
			return err
		}
		defer m.changes.Close()
		sum = dumpfile.NewConcurrentChecksum(&f.workers)
		return f.pairs(ctx, m, func(p *dumpfile.Pair) error {
			sum.Add(p)
			return nil
		})
	})
	if err != nil {
		return "", err
	}
	return sum.Text(), nil
}

// recheck compares a base that has uncheckedMember with the files before it, which may have been restored since the
// base was published. If they differ, it adds the base's marker to the catalog. It does nothing if a file is still
// damaged, missing or unreadable, so that such a file fails only the moments that need it.
func (f *folder) recheck(ctx context.Context, base entry, tempDir string) error {
	all := f.catalog
	f.catalog = all.without(base)
	expected, err := f.checksumAt(ctx, base.through, tempDir)
	f.catalog = all
	var actual string
	if err == nil {
		actual, err = f.checksumAt(ctx, base.through, tempDir)
	}
	if errors.Is(err, ErrDamaged) || errors.Is(err, ErrGap) {
		return nil
	}
	if err == nil && actual != expected {
		f.markers = append(f.markers, markerAt(base.through))
	}
	return err
}

var errContradicted = fmt.Errorf("%w: the next full snapshot does not match the recorded changes", ErrMismatch)

// checkMismatch returns [ErrMismatch] if the record or a later base contradicts the changes that a moment needs.
func (f *folder) checkMismatch(ctx context.Context, m *moment, tempDir string) error {
	if err := f.checkRecord(m.at); err != nil {
		return err
	}
	for _, base := range f.unchecked {
		suspected := f.catalog
		suspected.markers = []entry{markerAt(base.through)}
		if !suspected.isMismatched(m.base.through, m.at) {
			continue // the base says nothing about this moment
		}
		if err := f.recheck(ctx, base, tempDir); err != nil {
			return err
		}
	}
	if f.isMismatched(m.base.through, m.at) {
		return errContradicted
	}
	return nil
}
