package convert

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/tikvx/tikvx"
)

// argumentNames maps the tikvx options that can appear in an error to their names in client-go.
var argumentNames = map[string]string{
	"StartAt": "start timestamp", "LockAt": "ForUpdateTS", "UpTo": "safe point", "ColumnFamily": "column family",
	"WithTLS": "Security", "WithKeyspace": "keyspace",
}

// tikvxAdvice matches the part of a text that refers to a call or an option of tikvx.
var tikvxAdvice = regexp.MustCompile(`[;:] see [A-Z].*|; set WithDefaultTimeout[^)]*|; SkipLockScan .*`)

// keyspaceAdvice replaces tikvx's option for API v2 with client-go's.
var keyspaceAdvice = strings.NewReplacer("WithKeyspace", "WithAPIVersion(V2)")

// reword replaces the names of tikvx's options in an error with client-go's, and removes advice that only applies to
// tikvx. It returns a copy, or e itself if nothing changes.
func reword(e *tikvx.Error) *tikvx.Error {
	shown := *e
	shown.Argument = cmp.Or(argumentNames[e.Argument], e.Argument)
	shown.Text = keyspaceAdvice.Replace(tikvxAdvice.ReplaceAllString(e.Text, ""))
	if shown.Argument == e.Argument && shown.Text == e.Text {
		return e
	}
	return &shown
}
