package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/dump"
)

// loadFlagOf maps the name of a load option, as it appears in an error, to the flag that sets the option.
var loadFlagOf = map[string]string{
	"Atomic": "--atomic", "RawOptions": "--unordered without --raw",
	"CSV.Columns": "--columns", "CSV.Separator": "--separator",
}

// explainLoad turns an error that the user can remedy, by changing the input or a flag, into a usage error that names
// the remedy. The error of a partial load gets the remedy too, but does not become a usage error, because its exit
// status must say that keys were written.
func explainLoad(err error) error {
	withRemedy := func(remedy string) error {
		if isPartialLoad(err) {
			return fmt.Errorf("%w%s", err, remedy)
		}
		return usageError(err.Error() + remedy)
	}
	const editedHint = " (to load an edited dump, add --edited)"
	var format *dump.FormatError
	misuse := &tikvx.Error{}
	errors.As(err, &misuse)
	switch text := err.Error(); {
	case misuse.Argument == "Replace":
		return usageError("--replace needs a range unless the input is an unedited dump: give --prefix, " +
			"--from and --to, or --all")
	case misuse.Argument == "Range":
		return usageError("the range is " + misuse.Text + "; --verify prints the dump's range")
	case loadFlagOf[misuse.Argument] != "":
		return usageError(loadFlagOf[misuse.Argument] + ": " + misuse.Text)
	case errors.Is(err, dump.ErrNotEmpty):
		return withRemedy("; add --overwrite to overwrite existing keys, " +
			"or --replace to also delete the keys that are not in the input")
	case errors.As(err, &format) && isAboveMaxPair(format):
		return withRemedy("; --max-pair sets the limit")
	case errors.Is(err, dump.ErrIncomplete) && !isPartialLoad(err): // partialLoadHint has the remedy of a partial load
		return withRemedy("; copy the file again, or repeat the dump; an edited dump must keep its last line")
	case errors.Is(err, dump.ErrChecksum) && !isPartialLoad(err):
		return withRemedy("; if you edited it on purpose, add --edited, and otherwise use an intact copy")
	case format != nil && strings.Contains(text, "no row of the input"):
		return withRemedy("; otherwise check the range, --columns and --key-format")
	case format != nil:
		return withRemedy("")
	case errors.Is(err, tikvx.ErrTooLarge) && strings.Contains(text, "raft-entry-max-size"):
		return withRemedy("; raise that limit of the stores, or leave the pair out" + editedHint)
	case errors.Is(err, tikvx.ErrTooLarge):
		return withRemedy("; raise the stores' storage.max-key-size, or leave the key out" + editedHint)
	case errors.Is(err, dump.ErrKind):
		return withRemedy("; use another cluster or a keyspace, or add --mix-kinds to load anyway; " +
			"if the input is not a dump, check whether --raw is set as you intend")
	}
	return err
}

// isAboveMaxPair reports whether a larger --max-pair would accept the pair that err is about.
func isAboveMaxPair(err *dump.FormatError) bool {
	const formatLimit = "limit 268435455" // the largest pair of a dump, which no flag raises
	text := err.Error()
	return errors.Is(err, tikvx.ErrTooLarge) && !strings.Contains(text, "the key has") &&
		!strings.Contains(text, formatLimit)
}

// partialLoadHint says how to finish a load that has written keys and then failed with err.
func partialLoadHint(err error) string {
	switch {
	case errors.Is(err, dump.ErrIncomplete):
		return "the load is partly done: load a complete dump with --overwrite or --replace"
	case errors.Is(err, dump.ErrChecksum):
		return "to repair what a damaged dump wrote, load an intact copy with --replace; " +
			"if you edited it on purpose, add --edited"
	case errors.Is(err, dump.ErrFormat) && strings.Contains(err.Error(), "written keys and values may be wrong"):
		return "to repair what the damaged input wrote, load an intact copy with --replace"
	case errors.Is(err, tikvx.ErrUnavailable), errors.Is(err, context.Canceled), errors.Is(err, tikvx.ErrConflict):
		return repeatHint
	}
	return "the load is partly done: remove the cause, and then load again"
}

// isPartialLoad reports whether err comes from a load that has written keys, or may have.
func isPartialLoad(err error) bool { return errors.As(err, new(*dump.LoadError)) && isUnknown(err) }
