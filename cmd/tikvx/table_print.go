package main

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strings"
	"text/tabwriter"

	"github.com/tikvx/tikvx/internal/tableformat"
)

const (
	// maxCell is the number of characters that a column shows of a value.
	maxCell = 60
	// alignedRecords is the number of records that are held in memory to align their columns.
	alignedRecords = 1000
)

// recordPrinter prints records as JSON Lines, or as columns. End it with close.
type recordPrinter struct {
	output *dumpOutput
	out    interface {
		io.Writer
		Flush() error
	}
	// zip is nil unless the output is compressed.
	zip      *gzip.Writer
	exporter *tableformat.Rewriter
	// columns is nil for JSON Lines.
	columns []tableformat.Member
	records int
}

// printsToTerminal reports whether the output goes to a terminal. path is the value of --output.
func (t *target) printsToTerminal(path string) bool { return path == "-" && isTerminal(t.out) }

// newRecordPrinter opens the output. path is the value of --output.
func newRecordPrinter(t *target, o *openTable, path string, asJSON bool) (*recordPrinter, error) {
	p := &recordPrinter{output: &dumpOutput{t: t, path: path}, exporter: o.stored.Exporter()}
	w, err := p.output.open()
	if err != nil {
		return nil, err
	}
	if hasGzipName(path) {
		p.zip = gzip.NewWriter(w)
		w = p.zip
	}
	if asJSON || !t.printsToTerminal(path) {
		p.out = bufio.NewWriter(w)
	} else {
		p.out = tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		p.columns = o.stored.Members
	}
	return p, nil
}

// printFirst prints up to limit records, and reports whether another follows.
func (p *recordPrinter) printFirst(limit int, docs iter.Seq2[document, error]) (more bool, _ error) {
	for doc, err := range docs {
		if err != nil || p.records == limit {
			return err == nil, err
		}
		if err := p.print(doc); err != nil {
			return false, err
		}
	}
	return false, nil
}

func (p *recordPrinter) print(doc document) error {
	p.records++
	doc = p.exporter.Rewrite(doc)
	if p.columns == nil {
		return printJSON(p.out, doc)
	}
	cells := make([]string, len(p.columns))
	if p.records%alignedRecords == 1 {
		for i, m := range p.columns {
			cells[i] = escaped(m.Name)
		}
		if err := p.out.Flush(); err != nil {
			return err
		}
		fmt.Fprintln(p.out, strings.Join(cells, "\t"))
		clear(cells)
	}
	var members map[string]json.RawMessage
	_ = json.Unmarshal(doc, &members) // a document is an object
	for name, value := range members {
		if i := tableformat.Find(p.columns, name); i >= 0 {
			cells[i] = cellOf(value)
		}
	}
	_, err := fmt.Fprintln(p.out, strings.Join(cells, "\t"))
	return err
}

// close ends the output, and names the members that it lacks. failure is the error that has cut it short, or nil.
func (p *recordPrinter) close(failure error) error {
	err := cmp.Or(failure, p.out.Flush())
	if err == nil && p.zip != nil {
		err = p.zip.Close()
	}
	if omitted := p.exporter.Omitted(); len(omitted) > 0 {
		p.output.t.note("warning: the output omits the stored members that the table no longer lists: %s",
			strings.Join(omitted, ", "))
	}
	return p.output.finish(err)
}

// cellOf returns a value as printable text. A string has no quotes, and null is empty.
func cellOf(value json.RawMessage) (text string) {
	if json.Unmarshal(value, &text) == nil {
		text = escaped(text)
	} else {
		text = string(appendEncoded(nil, value))
	}
	if characters := []rune(text); len(characters) > maxCell {
		return string(characters[:maxCell-1]) + "…"
	}
	return text
}
