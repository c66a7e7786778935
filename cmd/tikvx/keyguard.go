package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
)

// lacksFormat reports whether the command line leaves --key-format out.
func (k *keyFlags) lacksFormat() bool { return k.cmd != nil && !k.cmd.Flags().Changed("key-format") }

// warnOfTuple warns, once for each command, if no format is given and a key's bytes are the text of a tuple. In a flag
// such as --to, a mistyped tuple counts too.
func (k *keyFlags) warnOfTuple(name string, key []byte) {
	if k.tupleAsBytes != "" || !k.lacksFormat() {
		return
	}
	advice := k.formatAdvice()
	if !syntax.IsTuple(key) {
		if !strings.HasPrefix(name, "--") || !resemblesTuple(key) {
			return
		}
		advice += "; a tuple's strings need quotes, which a shell may have removed, and its parentheses must enclose it"
	}
	k.tupleAsBytes = name
	k.warn(name + " looks like a tuple, but is read as bytes; " + advice)
}

// resemblesTuple reports whether a key may be a mistyped tuple: any text in parentheses, because bash turns
// "("event", 2)" into (event, 2), or an unclosed one that has a quote or a comma. Quotes and separators around the text
// are ignored.
func resemblesTuple(key []byte) bool {
	text := strings.Trim(strings.TrimSpace(string(key)), "'\"`,; ")
	unclosed := !strings.Contains(text, ")") && strings.ContainsAny(text, `",`)
	return strings.HasPrefix(text, "(") && (strings.HasSuffix(text, ")") || unclosed)
}

func (k *keyFlags) warn(text string) {
	if k.shell != nil {
		k.shell.warn(text)
		return
	}
	messages := streams{stderr: k.cmd.ErrOrStderr()}
	messages.note("warning: %s", text)
}

// formatAdvice says how to choose between the two meanings of a text that looks like a tuple.
func (k *keyFlags) formatAdvice() string {
	if k.shell != nil {
		return "remove the quotes around it if you mean a tuple, or add --key-format bytes if you mean the text"
	}
	return "add --key-format tuple if you mean a tuple, or --key-format bytes if you mean the text"
}

// hasOnlyParenKeys reports whether all keys of r begin with "(". A range between texts of tuples that is open at one
// end does not: every encoded tuple that begins with a string sorts before "(".
func hasOnlyParenKeys(r tikvx.KeyRange) bool {
	return string(r.Start) >= "(" && len(r.End) > 0 && string(r.End) <= ")"
}

// checkChange rejects the range of a command that deletes or replaces keys, if a tuple was read as bytes and the range
// reaches other keys than such texts.
func (k *keyFlags) checkChange(r tikvx.KeyRange) error {
	if k.tupleAsBytes == "" || hasOnlyParenKeys(r) {
		return nil
	}
	return usageError("nothing was changed: with " + k.tupleAsBytes + " read as bytes and not as a tuple, " +
		`the range includes more than the keys that begin with "("; ` + k.formatAdvice())
}

// parseToChange is [rangeFlags.parse] for a command that deletes or replaces the keys of the range.
func (r *rangeFlags) parseToChange() (tikvx.KeyRange, error) {
	bounds, err := r.parse()
	if err != nil {
		return bounds, err
	}
	return bounds, r.keys.checkChange(bounds)
}

// checkNewBackup rejects a new backup in dir if a tuple was read as bytes, and the range has no keys.
func (k *keyFlags) checkNewBackup(ctx context.Context, db *tikvx.Client, dir string, r tikvx.KeyRange) error {
	if k.tupleAsBytes == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, "backup.json")); !errors.Is(err, fs.ErrNotExist) {
		return nil // the backup continues, or reports the folder's error
	}
	now, err := db.Timestamp(ctx)
	if err != nil {
		return err
	}
	for _, err := range db.SnapshotAt(now).Scan(ctx, tikvx.Within(r), tikvx.KeysOnly(), tikvx.Limit(1)) {
		return err
	}
	return usageError("no backup was begun: with " + k.tupleAsBytes + " read as bytes and not as a tuple, " +
		"the range has no keys; " + k.formatAdvice())
}
