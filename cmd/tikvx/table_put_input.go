package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tikvx/tikvx/internal/textfile"
)

// jsonSpace has the characters that may surround a JSON value.
const jsonSpace = " \t\r\n"

// readRecords returns the text of the argument RECORD. A file may be empty, as the export of an empty table is. Other
// input is empty if a variable is unset, or an earlier command of a pipeline has failed.
func (t *target) readRecords(ctx context.Context, arg string) (text []byte, err error) {
	path, isFile := strings.CutPrefix(arg, "@")
	text = []byte(arg)
	if isFile || arg == "-" {
		text, err = t.readText(ctx, path)
	}
	if err == nil && !isFile && len(bytes.TrimLeft(text, jsonSpace)) == 0 {
		return nil, usageError("nothing was changed: the input has no record")
	}
	return text, err
}

// readText reads a file, or standard input for "-", in the encodings and with the compression that a load accepts.
func (t *target) readText(ctx context.Context, path string) (text []byte, _ error) {
	in, err := t.openLoadInput(ctx, path)
	if err != nil {
		return nil, err
	}
	defer in.close()
	unzip := func(file *bufio.Reader) (io.Reader, error) { return gzip.NewReader(file) }
	file, err := textfile.Decompress(bufio.NewReader(in.r), unzip)
	if err == nil {
		text, err = io.ReadAll(textfile.NewReader(file))
	}
	switch {
	case err == nil || ctx.Err() != nil:
		return text, err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, usageError(in.name + ": the compressed data is cut off")
	}
	return nil, usageError(in.name + ": " + err.Error())
}

// inputRecord is a record to store, with its key and the line on which it begins.
type inputRecord struct {
	doc  document
	key  []byte
	line int
	// donors lists the records of the input whose stored versions have unique keys that this one takes.
	donors []*inputRecord
}

func documentsOf(records []*inputRecord) []document {
	docs := make([]document, len(records))
	for i, r := range records {
		docs[i] = r.doc
	}
	return docs
}

// lineError returns the error for a record of the input.
func lineError(line int, format string, args ...any) error {
	return usageError(fmt.Sprintf("line %d: ", line) + fmt.Sprintf(format, args...))
}

// parseRecords checks a sequence of JSON objects against the description. unchecked admits values that it cannot check.
func (o *openTable) parseRecords(ctx context.Context, text []byte, unchecked bool) (records []*inputRecord, _ error) {
	values := json.NewDecoder(bytes.NewReader(text))
	importer, validator := o.stored.Importer(), o.newValidator()
	line, counted := 1, 0
	for ctx.Err() == nil {
		start := len(text) - len(bytes.TrimLeft(text[values.InputOffset():], jsonSpace))
		if start == len(text) {
			return records, nil
		}
		line += countLineEnds(text[counted:start])
		counted = start
		var value json.RawMessage
		switch {
		case text[start] == '[':
			return nil, lineError(line, "a record must be one JSON object; jq -c '.[]' converts an array to JSON Lines")
		case values.Decode(&value) != nil:
			return nil, lineError(line, "the record is not valid JSON")
		}
		doc := importer.Rewrite(value)
		key, paths, err := validator.validate(doc)
		if err != nil {
			return nil, lineError(line, "%v", err)
		}
		if len(paths) > 0 && !unchecked {
			return nil, lineError(line, "only the table's program can check the values of %s, and a wrong one keeps it "+
				"from reading the record; --unchecked stores them", strings.Join(paths, ", "))
		}
		records = append(records, &inputRecord{doc: doc, key: key, line: line})
	}
	return nil, ctx.Err()
}

// countLineEnds counts LF, CRLF and CR.
func countLineEnds(text []byte) int {
	return bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte("\r")) - bytes.Count(text, []byte("\r\n"))
}
