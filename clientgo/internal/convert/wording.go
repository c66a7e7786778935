package convert

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/tikvx/tikvx"
)

// argumentNames has client-go's name for each option of tikvx that the module passes, and that an error can name.
var argumentNames = map[string]string{
	"StartAt": "start timestamp", "LockAt": "ForUpdateTS", "UpTo": "safe point", "ColumnFamily": "column family",
	"WithTLS": "Security", "WithKeyspace": "keyspace",
}

// tikvxAdvice matches the end of a text that refers to a call or an option of tikvx.
var tikvxAdvice = regexp.MustCompile(`[;:] see [A-Z].*`)

// keyspaceAdvice replaces tikvx's option for API v2 with client-go's.
var keyspaceAdvice = strings.NewReplacer("WithKeyspace", "WithAPIVersion(V2)")

// errorText returns the text of e without names that a program of client-go cannot use.
func errorText(e *tikvx.Error) string {
	shown := *e
	shown.Argument = cmp.Or(argumentNames[e.Argument], e.Argument)
	shown.Text = keyspaceAdvice.Replace(tikvxAdvice.ReplaceAllString(e.Text, ""))
	return shown.Error()
}

// reword returns e itself, or a wrapper if its text must change.
func reword(e *tikvx.Error) error {
	if text := errorText(e); text != e.Error() {
		return &reworded{text, e}
	}
	return e
}

// reworded is an error of tikvx with the text of errorText.
type reworded struct {
	text   string
	detail *tikvx.Error
}

func (e *reworded) Error() string { return e.text }
func (e *reworded) Unwrap() error { return e.detail }
