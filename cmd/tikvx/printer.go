package main

import (
	"bufio"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/internal/jsonbytes"
)

// printer writes keys and values in the format that the flags select. By default it escapes them on a terminal and
// in the shell, and writes them unchanged otherwise.
type printer struct {
	json, hex bool
	path      string

	// escapes is set on a terminal and in the shell.
	escapes bool
	// shell is set in the shell, which also escapes a value's newlines.
	shell *interpreter
	to    *bufio.Writer
	file  *outputFile
}

func (p *printer) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.json, "json", false, "print one JSON object per line; data that is not UTF-8 is printed in\n"+
		"hexadecimal, under the names key_hex and value_hex")
	cmd.Flags().BoolVar(&p.hex, "hex", false, "print keys and values in hexadecimal")
	cmd.Flags().StringVarP(&p.path, "output", "o", "",
		"write the output to `FILE` without escaping it; - means standard output")
	completeFiles(cmd, "output")
}

func (p *printer) check() error {
	if p.json && p.hex {
		return usageError("--json and --hex cannot be used together")
	}
	return nil
}

// isOnTerminal reports whether the output goes to a terminal.
func (p *printer) isOnTerminal(t *target) bool {
	if t.shell != nil {
		return t.shell.printsToTerminal
	}
	return (p.path == "" || p.path == "-") && isTerminal(t.out)
}

// open opens the output. It is called only once there is a result, so that a failed command creates no file.
func (p *printer) open(t *target) error {
	out := t.out
	switch p.path {
	case "":
		p.shell = t.shell
		p.escapes = p.shell != nil || isTerminal(out)
	case "-":
	default:
		file, err := t.createOutput(p.path)
		if err != nil {
			return err
		}
		p.file, out = file, file
	}
	p.to = bufio.NewWriter(out)
	return nil
}

// value prints one key's value. By default a pipe or file gets exactly the stored bytes, without a newline.
func (p *printer) value(key, value []byte) error {
	if p.json {
		return p.line(pairJSON(key, value, false))
	}
	return p.printBytes(value)
}

// pluginResponse prints the response of a coprocessor plug-in, in the same formats as a value.
func (p *printer) pluginResponse(b []byte) error {
	if p.json {
		return p.line(append(jsonbytes.AppendMember([]byte("{"), "answer", b), '}'))
	}
	return p.printBytes(b)
}

func (p *printer) printBytes(b []byte) error {
	switch {
	case p.hex:
		return p.line(fmt.Appendf(nil, "%x", b))
	case p.shell != nil:
		return p.line(p.shell.appendData(nil, b))
	case p.escapes:
		return p.line(syntax.AppendEscaped(nil, b, "\n\t"))
	default:
		_, err := p.to.Write(b)
		return err
	}
}

func (p *printer) line(text []byte) error {
	_, _ = p.to.Write(text)
	return p.to.WriteByte('\n')
}

// pair prints one key-value pair of a scan as a line.
func (p *printer) pair(keys *keyFlags, key, value []byte, keyOnly bool) error {
	var line []byte
	switch {
	case p.json:
		line = pairJSON(key, value, keyOnly)
	case p.hex && keyOnly:
		line = fmt.Appendf(nil, "%x", key)
	case p.hex:
		line = fmt.Appendf(nil, "%x\t%x", key, value)
	case (p.escapes || keys.isTuple()) && keyOnly:
		line = keys.appendKey(nil, key)
	case p.escapes:
		line = p.shell.appendData(append(keys.appendKey(nil, key), '\t'), value)
	case keys.isTuple():
		line = append(append(keys.appendKey(nil, key), '\t'), value...)
	case keyOnly:
		line = key
	default:
		line = fmt.Appendf(nil, "%s\t%s", key, value)
	}
	return p.line(line)
}

func pairJSON(key, value []byte, keyOnly bool) []byte {
	line := jsonbytes.AppendMember([]byte("{"), "key", key)
	if !keyOnly {
		line = jsonbytes.AppendMember(append(line, ','), "value", value)
	}
	return append(line, '}')
}

// close flushes and closes the output. failure is the error that has cut the result short, or nil. close returns it,
// joined with the first write error. After any error an existing file stays unchanged.
func (p *printer) close(failure error) error {
	if p.to == nil {
		return failure
	}
	// A bufio.Writer repeats its first error.
	if err := p.to.Flush(); err != nil && !errors.Is(failure, err) {
		failure = errors.Join(failure, err)
	}
	if p.file == nil {
		return failure
	}
	return p.file.finish(failure)
}
