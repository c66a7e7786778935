package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// maxValue is the largest value size that a client can accept: see [tikvx.Limits].
const maxValue = 64 << 20

// valueFlags has the flags that define how the argument VALUE is interpreted.
type valueFlags struct {
	format  string
	literal bool
}

func (v *valueFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&v.format, "value-format", string(asBytes),
		"`FORMAT` of VALUE or of its file: bytes (unchanged), hex, escaped (with\n"+
			"backslash escapes), or text (drops the byte-order mark, carriage returns\n"+
			"and the last newline)")
	cmd.Flags().BoolVar(&v.literal, "literal", false, "take VALUE literally, even if it is - or begins with @")
	completeValues(cmd, "value-format", asBytes, asText, asHex, asEscaped)
}

// parse decodes a value from the argument itself, from standard input for "-", or from a file for "@FILE". In the
// shell these are plain values.
func (v *valueFlags) parse(ctx context.Context, t *target, arg string) ([]byte, error) {
	switch {
	case notation(v.format) == asTuple:
		return nil, usageError("--value-format: only keys can be tuples")
	case t.shell != nil:
		return v.parseWord(t.shell, arg)
	}
	input, path := []byte(arg), ""
	if !v.literal {
		var err error
		switch name, isFile := strings.CutPrefix(arg, "@"); {
		case arg == "-":
			path = "standard input"
			if isTerminal(t.in) {
				t.note("type the value, and then press Ctrl-D on an empty line (Ctrl-Z on Windows)")
			}
			input, err = readAll(ctx, "VALUE", t.in)
		case isFile:
			path = name
			input, err = readFile(ctx, name)
		}
		if err != nil {
			return nil, err
		}
	}
	value, err := notation(v.format).parse(input)
	switch {
	case err != nil && path != "":
		return nil, usageError(fmt.Sprintf("VALUE from %s: %v", path, err))
	case err != nil:
		return nil, usageError("VALUE: " + err.Error())
	}
	if path != "" && notation(v.format) == asBytes && bytes.HasPrefix(value, []byte{0xEF, 0xBB, 0xBF}) {
		t.note("the value begins with the byte-order mark of %s; --value-format text leaves it out", path)
	}
	return value, nil
}

func readFile(ctx context.Context, path string) ([]byte, error) {
	file, err := openFile(ctx.Done(), path, os.O_RDONLY)
	if errors.Is(err, context.Canceled) {
		return nil, err
	} else if err != nil {
		if reason, ok := errors.AsType[*fs.PathError](err); ok {
			err = reason.Err
		}
		return nil, usageError(fmt.Sprintf("VALUE: file %q: %v; add --literal if %q is the value itself",
			path, err, "@"+path))
	}
	defer file.Close()
	return readAll(ctx, "VALUE", file)
}

// readAll reads the input for the argument argName, and fails if it exceeds maxValue. It returns early if ctx is done,
// because a terminal or pipe may never be closed.
func readAll(ctx context.Context, argName string, from io.Reader) ([]byte, error) {
	type result struct {
		data []byte
		err  error
	}
	done := make(chan result, 1)
	go func() {
		data, err := io.ReadAll(io.LimitReader(from, maxValue+1))
		done <- result{data, err}
	}()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case r := <-done:
		switch {
		case r.err != nil:
			return nil, usageError(argName + ": " + r.err.Error())
		case len(r.data) > maxValue:
			return nil, usageError(fmt.Sprintf("%s: more than %d bytes, the maximum size of a value", argName, maxValue))
		}
		return r.data, nil
	}
}

// allowEmptyFlag is the flag --allow-empty.
type allowEmptyFlag bool

func (f *allowEmptyFlag) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar((*bool)(f), "allow-empty", false,
		"allow empty values for transactional keys; client-go's Get\n"+
			"reports such keys as missing")
}

// option returns the client option of the flag, or nil.
func (f *allowEmptyFlag) option() tikvx.ClientOption {
	if *f {
		return tikvx.WithEmptyValues()
	}
	return nil
}
