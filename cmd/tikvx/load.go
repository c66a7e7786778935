package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app/dump"
)

// loadFlags has the flags of the command "load".
type loadFlags struct {
	options                dump.LoadOptions
	separator, dialect     string
	maxPairMiB             int
	forCAS, asJSON, verify bool
	allowEmpty             allowEmptyFlag
}

const (
	// defaultMaxPairMiB is the default of TiKV's raft-entry-max-size, so that every pair of a default cluster loads.
	defaultMaxPairMiB = 8
	// redrawInterval is the least time between two drawings of a progress bar.
	redrawInterval = 100 * time.Millisecond
)

const loadHelp = `Write the keys of a file into the cluster. Nothing is deleted.

FILE is a dump, the output of scan --json, or CSV or TSV whose header names the columns key and value. It
may be compressed with gzip. Without FILE, or with -, standard input is read. A dump states its kind of
keys; other input is transactional unless --raw is given. If a key occurs twice, its last line wins.

The whole input is verified before the first write. Only a dump from a pipe is written as it arrives.
Other input from a pipe, and unsorted input, is sorted first; beyond 32 MiB that takes a file in TMPDIR.

The range of the input must be empty, apart from keys that already have the input's values. To finish an
interrupted load, run the same command again. --timeout applies to each batch, not to the whole command.`

func loadCommand(t *target) *cobra.Command {
	var f loadFlags
	cmd := &cobra.Command{
		Use: "load [FILE]", Short: "Restore a dump, or import a CSV or TSV file", Long: loadHelp,
		SuggestFor: []string{"restore", "import"},
		Example: "  tikvx load backup.jsonl.gz\n" +
			"  tikvx load backup.jsonl.gz --verify   # checks the file, without a cluster\n" +
			"  tikvx load users.csv --columns id,name --overwrite",
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || len(args) == 0 && isTerminal(t.in) {
				return usageError("usage: " + cmd.UseLine())
			}
			if err := f.parse(cmd); err != nil {
				return err
			}
			in, err := t.openLoadInput(cmd.Context(), append(args, "-")[0])
			if err != nil {
				return err
			}
			defer in.close()
			do := func(ctx context.Context, db *tikvx.Client) error {
				report, err := t.load(ctx, db, in, f.options)
				if err != nil {
					return explainLoad(err)
				}
				return f.print(t.out, &report)
			}
			opts := []tikvx.ClientOption{withMaxPair(f.maxPairMiB), f.allowEmpty.option()}
			if f.verify {
				return withEmptyCluster(cmd.Context(), opts, do)
			}
			return t.run(cmd, job{needsPD: true, timeoutPerCall: true, options: opts, do: do})
		},
	}
	f.add(cmd)
	return cmd
}

// withEmptyCluster runs do with a client of an empty simulated cluster, whichever cluster the flags name.
func withEmptyCluster(
	ctx context.Context, opts []tikvx.ClientOption, do func(context.Context, *tikvx.Client) error,
) error {
	db, _, err := embed.Open(sim.Config{Stores: 1}, opts...)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close(ctx) }() // an error of Close does not change the result
	return do(ctx, db)
}

func (f *loadFlags) add(cmd *cobra.Command) {
	flags, o := cmd.Flags(), &f.options
	flags.BoolVar(&o.Raw, "raw", false, "the input has raw keys; a dump does not need the flag")
	flags.BoolVar(&f.forCAS, "for-cas", false, "write raw keys in the atomic mode, as the keys of raw cas require")
	flags.BoolVar(&o.Overwrite, "overwrite", false, "load into a range that has other data; keys of the input get the\n"+
		"input's values, and other keys stay")
	flags.BoolVar(&o.Atomic, "atomic", false, "load all keys or none, in one pipelined transaction; not for raw keys")
	flags.BoolVar(&f.verify, "verify", false, "only check the input's format, sizes, count and checksum; uses no cluster")
	flags.BoolVar(&o.DryRun, "dry-run", false, "write nothing; verify the input, and check that the cluster has no\n"+
		"other kind of keys and, without --overwrite, no other data in the range")
	flags.BoolVar(&o.MixKinds, "mix-kinds", false, "load although the cluster has the other kind of keys, raw or\n"+
		"transactional; the two kinds can corrupt each other")
	flags.StringSliceVar(&o.CSV.Columns, "columns", nil, "CSV: the columns of `KEY,VALUE`, by name or by number from 1")
	flags.BoolVar(&o.CSV.NoHeader, "no-header", false, "CSV: the first row has data")
	flags.StringVar(&f.separator, "separator", "", "CSV: the `CHARACTER` between fields, or tab (default: detected)")
	flags.IntVar(&o.CSV.Skip, "skip", 0, "CSV: ignore the first `N` lines, such as a title")
	flags.StringVar(&f.dialect, "dialect", "", "CSV: the `NAME` of the rules for quotes and escapes: csv, postgresql\n"+
		"(COPY), mysql (INTO OUTFILE, --batch) or none (default: csv, with a warning\nif a TSV file depends on it)")
	completeValues(cmd, "dialect", "csv", "postgresql", "mysql", "none")
	flags.IntVar(&o.Parallel, "parallel", 32, "write `N` batches concurrently, 256 at most")
	flags.IntVar(&f.maxPairMiB, "max-pair", defaultMaxPairMiB,
		"reject a pair of more than `N` MiB; raise it for stores with a larger\n"+
			"raft-entry-max-size; the default does not apply to a dump")
	flags.BoolVar(&o.Edited, "edited", false, "accept a dump whose rows were changed; its first and last line must stay")
	f.allowEmpty.add(cmd)
	flags.BoolVar(&f.asJSON, "json", false, "print the result as a JSON object")
}

// dialects has the values of --dialect.
var dialects = map[string]dump.Dialect{
	"csv": dump.DialectCSV, "postgresql": dump.DialectPostgreSQL, "postgres": dump.DialectPostgreSQL,
	"mysql": dump.DialectMySQL, "none": dump.DialectNone,
}

// parse validates the flags, and completes f.options.
func (f *loadFlags) parse(cmd *cobra.Command) error {
	switch o := &f.options; {
	case o.Atomic && (o.Raw || f.forCAS):
		return usageError("--atomic needs transactional keys; --for-cas writes raw keys in the atomic mode")
	case o.Parallel < 1 || o.Parallel > 256:
		return usageError("--parallel is not a number from 1 to 256")
	case f.maxPairMiB < 1 || f.maxPairMiB > 256:
		return usageError("--max-pair is not a number from 1 to 256")
	case o.CSV.Skip < 0:
		return usageError("--skip is negative")
	case cmd.Flags().Changed("dialect") && dialects[strings.ToLower(f.dialect)] == dump.DialectDefault:
		return usageError("--dialect is not csv, postgresql, mysql or none")
	case cmd.Flags().Changed("columns") && len(o.CSV.Columns) != 2:
		return usageError("--columns needs two columns, as id,name or 1,2")
	case f.separator == "tab" || f.separator == `\t`:
		o.CSV.Separator = '\t'
	case utf8.RuneCountInString(f.separator) == 1:
		o.CSV.Separator, _ = utf8.DecodeRuneInString(f.separator)
	case cmd.Flags().Changed("separator"):
		return usageError("--separator needs one character, or tab")
	}
	f.options.CSV.Dialect = dialects[strings.ToLower(f.dialect)]
	f.options.DryRun = f.options.DryRun || f.verify
	f.options.AnyValueSize = !cmd.Flags().Changed("max-pair")
	if f.forCAS {
		f.options.RawOptions = []tikvx.RawOption{tikvx.Atomic()}
	}
	return nil
}

// withMaxPair returns the limits of a client that loads pairs of up to mib MiB.
func withMaxPair(mib int) tikvx.ClientOption {
	return tikvx.WithLimits(tikvx.Limits{Entry: mib << 20, Txn: mib << 20, Value: mib << 20})
}

// loadInput is the open input of a load.
type loadInput struct {
	r     io.Reader
	name  string
	close func()
}

// openLoadInput opens a file, or standard input for "-". A read of a pipe or terminal ends when ctx is done.
func (t *target) openLoadInput(ctx context.Context, path string) (*loadInput, error) {
	in := &loadInput{r: t.in, name: "standard input", close: func() {}}
	if path != "-" {
		file, err := openFile(ctx.Done(), path, os.O_RDONLY)
		if errors.Is(err, context.Canceled) {
			return nil, err
		} else if err != nil {
			return nil, usageError(err.Error())
		}
		in = &loadInput{r: file, name: path, close: func() { _ = file.Close() }} // the file was only read
	}
	if file, ok := in.r.(*os.File); ok {
		switch info, err := file.Stat(); {
		case err != nil:
		case info.Mode().IsRegular():
			return in, nil
		case info.IsDir():
			in.close()
			return nil, usageError(in.name + " is a directory")
		}
	}
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in.r)
		w.CloseWithError(err)
	}()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return &loadInput{r: r, name: in.name, close: func() {
		stop()
		_ = r.Close() // never fails
		in.close()
	}}, nil
}

// load runs a load with a progress bar, and prints its warnings.
func (t *target) load(
	ctx context.Context, db *tikvx.Client, in *loadInput, opts dump.LoadOptions,
) (dump.LoadReport, error) {
	endProgress := func() {}
	if opts.Name = in.name; isTerminal(t.stderr) {
		opts.OnProgress, endProgress = showLoadProgress(t.stderr)
	}
	report, err := dump.Load(ctx, db, in.r, opts)
	endProgress()
	for _, warning := range report.Warnings {
		t.note("warning: %s", strings.ReplaceAll(warning.Error(), "tikvx: ", ""))
	}
	if notEmpty := (*dump.NotEmptyError)(nil); errors.As(err, &notEmpty) {
		t.note("the key in the way is %.200q", notEmpty.Key)
	}
	if report.Duplicates > 0 {
		t.note("warning: %s repeats keys; the last line of each wins (ignored lines: %d)", in.name, report.Duplicates)
	}
	return report, err
}

// showLoadProgress returns a callback that draws a bar of keys for each phase. end clears the last bar.
func showLoadProgress(w io.Writer) (show func(dump.LoadReport), end func()) {
	var bar *progressbar.ProgressBar
	end = func() {
		if bar != nil {
			_ = bar.Clear() // a drawing error does not fail the command
		}
	}
	return func(r dump.LoadReport) {
		if r.Read == 0 {
			end()
			total := int(r.Keys)
			if total == 0 {
				total = -1 // unknown
			}
			bar = newCountBar(w, total, "load: "+r.Phase.String())
		}
		_ = bar.Set64(r.Read)
	}, end
}

// newCountBar returns a bar that shows a count, of an unknown total if that is -1. It is drawn only when it is set.
func newCountBar(w io.Writer, total int, description string) *progressbar.ProgressBar {
	return newBar(w, total, progressbar.OptionSetDescription(description), progressbar.OptionShowCount(),
		progressbar.OptionThrottle(redrawInterval), progressbar.OptionSetRenderBlankState(true),
		progressbar.OptionSetSpinnerChangeInterval(0))
}

// loadFlagOf maps the options in the errors of a load to their flags.
var loadFlagOf = map[string]string{
	"Atomic": "--atomic", "RawOptions": "--for-cas without --raw",
	"CSV.Columns": "--columns", "CSV.Separator": "--separator",
}

// explainLoad converts the errors that the input or a flag can remedy into usage errors, with that remedy. A
// partial load is no usage error, since its exit status must say that keys were written.
func explainLoad(err error) error {
	withRemedy := func(remedy string) error {
		if isPartialLoad(err) {
			return fmt.Errorf("%w%s", err, remedy)
		}
		return usageError(err.Error() + remedy)
	}
	var notEmpty *dump.NotEmptyError
	var format *dump.FormatError
	var misuse *tikvx.Error
	switch text := err.Error(); {
	case errors.As(err, &misuse) && loadFlagOf[misuse.Argument] != "":
		return usageError(loadFlagOf[misuse.Argument] + ": " + misuse.Text)
	case errors.As(err, &notEmpty):
		return withRemedy("; --overwrite replaces the values of the input's keys, and keeps other keys")
	case errors.As(err, &format) && errors.Is(format, tikvx.ErrTooLarge) && !strings.Contains(text, "the key has"):
		return withRemedy("; --max-pair sets the limit")
	case format != nil:
		return withRemedy("")
	case errors.Is(err, dump.ErrKind):
		return withRemedy("; check --raw, or use another cluster or a keyspace; --mix-kinds loads anyway")
	}
	return err
}

// partialLoadHint says how to finish a load that has written keys and then failed with err.
func partialLoadHint(err error) string {
	switch {
	case errors.Is(err, dump.ErrIncomplete):
		return "it is partly done: load a complete dump, with --overwrite if that has newer values"
	case errors.Is(err, dump.ErrFormat) && !errors.Is(err, tikvx.ErrTooLarge):
		return "to repair what the damaged input wrote, check an intact copy with --verify, delete the range with " +
			"tikvx delete-range, and load that copy"
	}
	return repeatHint
}

// isPartialLoad reports whether err comes from a load that has written keys, or may have.
func isPartialLoad(err error) bool { return errors.As(err, new(*dump.LoadError)) && isUnknown(err) }

// loadResult is the JSON form of a load's report.
type loadResult struct {
	Raw        bool  `json:"raw"`
	DryRun     bool  `json:"dry_run"`
	Keys       int64 `json:"keys"`
	Written    int64 `json:"written"`
	Existing   int64 `json:"existing"`
	Expired    int64 `json:"expired"`
	Duplicates int64 `json:"duplicates"`
	Splits     int   `json:"splits"`
}

func (f *loadFlags) print(w io.Writer, r *dump.LoadReport) error {
	if f.asJSON {
		return printJSON(w, loadResult{
			Raw: r.Raw, DryRun: f.options.DryRun, Keys: r.Keys, Written: r.Written, Existing: r.Existing,
			Expired: r.Expired, Duplicates: r.Duplicates, Splits: r.Splits,
		})
	}
	text := describeLoad(r)
	if f.options.DryRun {
		text = f.describeDryRun(r)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func describeLoad(r *dump.LoadReport) string {
	text := "loaded " + formatKeyCount(r.Written, r.Raw)
	if r.Existing > 0 {
		text += fmt.Sprintf("; %d already present", r.Existing)
	}
	if r.Expired > 0 {
		text += fmt.Sprintf("; %d expired", r.Expired)
	}
	return text
}

// describeDryRun lists the checks that a dry run has passed.
func (f *loadFlags) describeDryRun(r *dump.LoadReport) string {
	text := formatKeyCount(r.Keys, r.Raw) + "; format and sizes are valid"
	if r.Header != nil {
		text += "; count and checksum match"
	}
	if f.verify {
		return "verified: " + text
	}
	switch text = "dry run: " + text; {
	case f.options.Overwrite:
		return text + "; the range was not checked"
	case r.Existing > 0:
		return text + fmt.Sprintf("; %d already present, and no other data in the range", r.Existing)
	}
	return text + "; the range is empty"
}
