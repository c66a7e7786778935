package dump

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/core/key"
)

// page is a sequence of pairs with their output, the end of a region, or the error of a read.
type page struct {
	pairs      []dumpfile.Pair
	output     []byte
	omitted    []Omission
	endsRegion bool
	err        error
	// encoding is done when the other fields are valid.
	encoding sync.WaitGroup
}

// writeRows writes the pairs of the range.
func (d *dumper) writeRows(ctx context.Context) error {
	regions := rangeread.Regions{
		Op: "dump", Range: d.opts.Range, Client: d.db, Admin: d.admin, Scan: d.scan, TempDir: d.opts.TempDir,
		Retry: d.retry, Readers: cmp.Or(d.opts.Parallel, rangeread.DefaultReaders), Logger: d.opts.Logger,
	}
	if d.opts.TTLs {
		regions.Amend = func(ctx context.Context, pairs []dumpfile.Pair) error {
			raw := clientaccess.Of(d.db).ForeignRaw()
			return readExpiry(ctx, "dump", d.db, raw, &d.clock, pairs, ttlRequests, d.retry)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	pages := make(chan *page, regions.Readers-1)
	go d.encodePages(ctx, regions, pages)
	defer func() {
		cancel()
		for p := range pages {
			p.encoding.Wait()
		}
	}()
	for p := range pages {
		p.encoding.Wait()
		if err := cmp.Or(d.failure(ctx), p.err); err != nil {
			return err
		}
		if err := d.writePage(p); err != nil {
			return err
		}
		d.progress()
	}
	return nil
}

// encodePages sends the pages in key order, and closes the channel. The pages in the channel are encoded concurrently.
func (d *dumper) encodePages(ctx context.Context, regions rangeread.Regions, pages chan<- *page) {
	defer close(pages)
	for pairs, err := range regions.Pages(ctx) {
		p := &page{pairs: pairs, endsRegion: len(pairs) == 0, err: err}
		if len(pairs) > 0 {
			p.encoding.Go(func() { d.encode(p) })
		}
		pages <- p
	}
}

func (d *dumper) writePage(p *page) error {
	if p.endsRegion {
		d.report.Regions++
		return nil
	}
	if err := d.write(p.output); err != nil {
		return err
	}
	for i := range p.pairs {
		d.sum.Add(&p.pairs[i])
		d.report.Bytes += int64(p.pairs[i].Size())
		d.hasOwnKind = d.hasOwnKind || !d.opts.Raw || rangeread.InKeyspace(d.db) || !key.IsVersion(p.pairs[i].Key)
	}
	d.report.Keys, d.report.Omitted = d.sum.Count, append(d.report.Omitted, p.omitted...)
	return nil
}

// encode removes the pairs that are too large or no longer exist, and computes the output of the others.
func (d *dumper) encode(p *page) {
	size := 0
	p.pairs = slices.DeleteFunc(p.pairs, func(pair dumpfile.Pair) bool {
		if pair.FitsDump() {
			size += pair.Size() + len(`{"key":"","value":""} `)
			return pair.Expires == dumpfile.Gone
		}
		reason := fmt.Sprintf("too large: the key has %d bytes, and the value %d", len(pair.Key), len(pair.Value))
		p.omitted = append(p.omitted, Omission{Key: bytes.Clone(pair.Key), Reason: reason})
		return true
	})
	text := make([]byte, 0, size)
	for i := range p.pairs {
		text = dumpfile.AppendRow(text, &p.pairs[i])
	}
	p.output = d.compress(text)
}

// compress returns text as a gzip member if the options ask for it.
func (d *dumper) compress(text []byte) []byte {
	if !d.opts.Gzip {
		return text
	}
	var member bytes.Buffer
	dumpfile.CompressMember(&member, text, &d.compressors)
	return member.Bytes()
}
