package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/internal/jsonbytes"
)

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
	Outside    int64 `json:"outside,omitempty"`
	*replaceResult
}

// replaceResult holds the additional JSON members of a load with --replace.
type replaceResult struct {
	// Add, Change and Delete are the planned numbers of keys. A dry run reports them too.
	Add     int64 `json:"add"`
	Change  int64 `json:"change"`
	Delete  int64 `json:"delete"`
	Deleted int64 `json:"deleted"`
	// Former is the timestamp at which the data before the replacement can be read.
	Former tikvx.Timestamp `json:"former_ts,omitempty,string"`
}

// rangeOfInput returns the range in the dump's header, or the load's range if the input has no such header.
func rangeOfInput(r *dump.LoadReport) tikvx.KeyRange {
	if r.Header != nil {
		return r.Header.Range
	}
	return r.Range
}

func (f *loadFlags) printJSON(w io.Writer, r *dump.LoadReport) error {
	result := loadResult{
		Raw: r.Raw, DryRun: f.options.DryRun, Keys: r.Keys, Written: r.Written, Existing: r.Existing,
		Expired: r.Expired, Duplicates: r.Duplicates, Splits: r.Splits, Outside: r.Outside,
	}
	if f.options.Replace && !f.verify {
		result.replaceResult = &replaceResult{
			Add: r.Plan.Add, Change: r.Plan.Change, Delete: r.Plan.Delete, Deleted: r.Deleted, Former: r.Former,
		}
	}
	line, err := json.Marshal(result)
	if err != nil {
		return err
	}
	if keys := rangeOfInput(r); f.verify && (r.Header != nil || r.Keys > 0) {
		line = jsonbytes.AppendMember(append(line[:len(line)-1], ','), "from", keys.Start)
		line = append(jsonbytes.AppendMember(append(line, ','), "to", keys.End), '}')
	}
	_, err = w.Write(append(line, '\n'))
	return err
}

func (f *loadFlags) print(w io.Writer, r *dump.LoadReport) error {
	if f.asJSON {
		return f.printJSON(w, r)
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
	if r.Deleted > 0 {
		text += fmt.Sprintf("; %d deleted", r.Deleted)
	}
	if r.Existing > 0 {
		text += fmt.Sprintf("; %d already present", r.Existing)
	}
	if r.Expired > 0 {
		text += fmt.Sprintf("; %d expired", r.Expired)
	}
	return text
}

// describeReplacement describes a load with --replace for its confirmation. target names the cluster.
func describeReplacement(keys *keyFlags, r *dump.LoadReport, target string) string {
	kind := "keys "
	if r.Raw {
		kind = "raw keys "
	}
	return "replace the " + kind + keys.describeRange(r.Range) + " in " + target + ": " + describePlan(r)
}

// formerStateAdvice returns advice with two commands: one dumps the data as it was before a load with --replace, and
// the other protects that data from GC. The suggested dump covers only the load's range, because restoring a full dump
// would also revert the writes to all other keys.
func formerStateAdvice(given keyFlags, r *dump.LoadReport, keyspace string) string {
	var scope, bounds string
	if keyspace != "" {
		scope = " --keyspace " + shellQuote(keyspace)
	}
	var keys keyFlags
	if given.isTuple() {
		keys, bounds = given, " --key-format tuple"
	} else if !isPlainText(r.Range.Start) || !isPlainText(r.Range.End) {
		keys.format, bounds = string(asHex), " --key-format hex"
	}
	if len(r.Range.Start) > 0 {
		bounds += " --from " + keys.argument(r.Range.Start)
	}
	if len(r.Range.End) > 0 {
		bounds += " --to " + keys.argument(r.Range.End)
	}
	return fmt.Sprintf("on this cluster, tikvx dump --at %d%s%s exports the data from before this load; to protect "+
		"that data from GC for a day, run tikvx barriers set before-replace-%[1]d --at %[1]d --ttl 24h%[3]s",
		r.Former, bounds, scope)
}

func describePlan(r *dump.LoadReport) string {
	return fmt.Sprintf("add %d, change %d and delete %s", r.Plan.Add, r.Plan.Change, formatKeyCount(r.Plan.Delete, r.Raw))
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
	case f.options.Replace:
		return text + "; would " + describePlan(r)
	case f.options.Overwrite:
		return text + "; the range was not checked"
	case r.Existing > 0:
		return text + fmt.Sprintf("; %d already present, and no other data in the range", r.Existing)
	}
	return text + "; the range is empty"
}
