package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"io"
	"strings"

	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

// This file writes the partial file of a base. Its first line is a separate, padded gzip stream, so that the result of
// the comparison with the earlier files can be added in place, without the time and the room for a second base.

// headPadding is the number of bytes by which the gzip stream of the first line can grow.
const headPadding = 32

// stagedBase describes the partial file of a base.
type stagedBase struct {
	at         ports.Timestamp
	checksum   string
	member     string
	keys, size int64
	// firstLine lacks member.
	firstLine []byte
}

// dump writes the source's pairs at a timestamp. The caller holds GC back.
func (r *runner) dump(ctx context.Context, w io.Writer, at ports.Timestamp, m *stepMeter) (dump.WriteReport, error) {
	return dump.Write(ctx, r.db, w, dump.WriteOptions{
		Range: r.keys, At: at, NoBarrier: true, Parallel: r.opts.Parallel, TempDir: r.opts.TempDir, Logger: r.log,
		OnProgress: func(p dump.WriteReport) {
			m.report(p.Keys+int64(p.Regions), "keys", p.Keys, "bytes", p.Bytes, "regions", p.Regions)
		},
	})
}

// stageBase dumps the source into a partial file. It adds the job ID to the file's first line.
func (r *runner) stageBase(ctx context.Context, at ports.Timestamp, m *stepMeter) (stagedBase, error) {
	var report dump.WriteReport
	var head headWriter
	size, err := stage(r.disk, baseAt(at).name(), func(file io.Writer) error {
		return r.newCompressor().compress(file, func(rows io.Writer) (err error) {
			head = headWriter{file: file, rows: rows}
			report, err = r.dump(ctx, &memberWriter{w: &head, members: `,"job":"` + r.job + `"`}, at, m)
			return err
		})
	})
	if err == nil && len(report.Omitted) > 0 {
		r.log.Warn("the backup lacks pairs that a dump cannot hold", "pairs", len(report.Omitted),
			"first", report.Omitted[0].Reason)
	}
	if err == nil && report.OtherKindInRange {
		r.log.Warn("the range also has raw keys, which are not backed up")
	}
	return stagedBase{at: at, checksum: report.Checksum, firstLine: head.line, keys: report.Keys, size: size}, err
}

// parallel returns [Options].Parallel, or its default.
func (r *runner) parallel() int { return cmp.Or(r.opts.Parallel, rangeread.DefaultReaders) }

// memberWriter adds members to the first line of a dump.
type memberWriter struct {
	w io.Writer
	// members is the text that remains to be added. Write clears it after adding it.
	members string
}

// Write implements [io.Writer]. The end of the first line must not be divided between calls.
func (m *memberWriter) Write(p []byte) (int, error) {
	text := p
	if m.members != "" && bytes.Contains(p, []byte("}\n")) {
		text = bytes.Replace(p, []byte("}\n"), []byte(m.members+"}\n"), 1)
		m.members = ""
	}
	if _, err := m.w.Write(text); err != nil {
		return 0, err
	}
	return len(p), nil
}

// headWriter writes the first line of a base to file, and passes the other lines to rows.
type headWriter struct {
	file, rows io.Writer
	line       []byte
}

// Write implements [io.Writer].
func (h *headWriter) Write(p []byte) (int, error) {
	if bytes.HasSuffix(h.line, []byte("\n")) {
		return h.rows.Write(p)
	}
	piece, rest, isComplete := bytes.Cut(p, []byte("\n"))
	h.line = append(h.line, piece...)
	if !isComplete {
		return len(p), nil
	}
	h.line = append(h.line, '\n')
	if _, err := h.file.Write(encodeHead(h.line, "", headPadding)); err != nil {
		return 0, err
	}
	n, err := h.rows.Write(rest)
	return len(piece) + 1 + n, err
}

// encodeHead returns a first line with further members, as an uncompressed gzip stream with a comment of padding bytes.
func encodeHead(line []byte, members string, padding int) []byte {
	var head bytes.Buffer
	z, _ := gzip.NewWriterLevel(&head, gzip.NoCompression) // the level is valid
	z.Comment = strings.Repeat(" ", padding)
	_, _ = (&memberWriter{w: z, members: members}).Write(line) // a buffer does not fail
	_ = z.Close()
	return head.Bytes()
}

// addMember durably adds a member with the value true to the first line of the partial file.
func (b *stagedBase) addMember(d disk, member string) error {
	b.member = member
	text := `,"` + member + `":true`
	growth := len(encodeHead(b.firstLine, text, 0)) - len(encodeHead(b.firstLine, "", 0))
	file, err := d.overwrite(baseAt(b.at).name() + partialSuffix)
	if err != nil {
		return err
	}
	if _, err = file.Write(encodeHead(b.firstLine, text, headPadding-growth)); err == nil {
		err = file.Sync()
	}
	return cmp.Or(err, file.Close())
}
