package dump

import "io"

// CSVOptions describe a CSV or TSV file. With the zero value, a header must name the columns "key" and "value".
type CSVOptions struct {
	// Columns names the key column and the value column, in this order.
	Columns []string
	// NoHeader means that the first row holds data.
	NoHeader bool
	// Separator separates the fields. If it is 0, it is detected.
	Separator rune
}

// isCSV reports whether the input is CSV or TSV rather than JSON Lines. firstLine is its first line that is not blank.
func isCSV(firstLine []byte, opts *CSVOptions) bool {
	return firstLine[0] != '{' || len(opts.Columns) > 0 || opts.NoHeader || opts.Separator != 0
}

// openCSV returns a source of the pairs of a CSV or TSV file, which have at most maxPair bytes. file is decompressed,
// but not yet decoded as text.
func openCSV(_ io.Reader, _ *CSVOptions, _ int) (source, error) {
	return nil, formatError(0, "the input is not JSON Lines")
}
