package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// This file encodes and reads the record of defects: what a job has found to be wrong with its history. A store need
// not replace objects, so each revision of the record is a new file, and the newest one counts.

// findingKind says what is wrong with a period.
type findingKind string

const (
	// foundDamage is a base or a segment that does not verify, or an object that is too short.
	foundDamage findingKind = "damaged"
	// foundGap is a period whose files have vanished from the folder, or have never reached the copy.
	foundGap findingKind = "gap"
	// foundMismatch is a period that the next base contradicts.
	foundMismatch findingKind = "mismatch"
	// foundRollback is a period that the folder has recorded a second time, after a return to a disk snapshot.
	foundRollback findingKind = "rollback"
	// foundUnknown is the period of a record that could not be read.
	foundUnknown findingKind = "unknown"
)

// place says whose readers a finding concerns.
type place string

const (
	inFolder place = "folder"
	inCopy   place = "copy"
	inBoth   place = "both"
)

// finding is an entry of the record. Its period is (After, Through]. For a damaged file, both are as in its name.
type finding struct {
	Kind    findingKind     `json:"kind"`
	Place   place           `json:"place"`
	After   ports.Timestamp `json:"after,string"`
	Through ports.Timestamp `json:"through,string"`
	// Reason describes the damage of a file. Size and Modified, in Unix nanoseconds, identify its damaged version.
	Reason   string `json:"reason,omitempty"`
	Size     int64  `json:"bytes,omitempty"`
	Modified int64  `json:"modified,string,omitempty"`
	// Found is the folder's position when a gap was found. The entry lasts for the retention from then on, since the gap
	// of a long outage is older than the retention from the start.
	Found ports.Timestamp `json:"found,string,omitempty"`
	// Store and Subfolder name the copy that has the first recording of a rollback's period, up to Copied.
	Store     string          `json:"store,omitempty"`
	Subfolder string          `json:"subfolder,omitempty"`
	Copied    ports.Timestamp `json:"copied,string,omitempty"`
}

func (x finding) is(kind findingKind, p place) bool { return x.Kind == kind && x.concerns(p) }

func (x finding) concerns(p place) bool { return x.Place == p || x.Place == inBoth }

// file returns the base or the segment that has the finding's period.
func (x finding) file() entry {
	if x.After == x.Through {
		return baseAt(x.Through)
	}
	return entry{segmentKind, x.After, x.Through}
}

// record is one revision of the record of defects. Its findings are never changed in place.
type record struct {
	// revision is 0 if there is no record. No finding's period ends after it.
	revision ports.Timestamp
	// first is the revision with which the record began. Earlier ones belong to a record that the folder has lost.
	first    ports.Timestamp
	findings []finding
}

// all returns the findings of a kind that concern a place.
func (r record) all(kind findingKind, p place) []finding {
	return slices.DeleteFunc(slices.Clone(r.findings), func(x finding) bool { return !x.is(kind, p) })
}

// damageOf returns the finding that a file is damaged in a place.
func (r record) damageOf(e entry, p place) (finding, bool) {
	for _, x := range r.findings {
		if x.file() == e && x.is(foundDamage, p) {
			return x, true
		}
	}
	return finding{}, false
}

func recordName(revision ports.Timestamp) string {
	return fmt.Sprintf("defects-%020d.json", uint64(revision))
}

// parseRecordName is the inverse of recordName. It returns 0 for any other name.
func parseRecordName(name string) ports.Timestamp {
	digits, hasPrefix := strings.CutPrefix(name, "defects-")
	if !hasPrefix {
		return 0
	}
	n, err := strconv.ParseUint(strings.TrimSuffix(digits, ".json"), 10, 64)
	if err != nil || recordName(ports.Timestamp(n)) != name {
		return 0
	}
	return ports.Timestamp(n)
}

// members returns the record as members for [identity.encode].
func (r record) members() []byte {
	list, _ := json.Marshal(append([]finding{}, r.findings...)) // strings and numbers have an encoding
	first := fmt.Appendf(nil, `"%d"`, uint64(r.first))
	return fmt.Appendf(nil, `,"first":%s,"defects":%s,"crc32":%s`, first, list, recordChecksum(first, list))
}

func recordChecksum(first, list []byte) string {
	return fmt.Sprint(crc32.ChecksumIEEE(slices.Concat(first, list)))
}

// readRecord reads a revision of a job's record. After an error, the result has one finding of the kind foundUnknown.
func readRecord(dir fs.FS, job string, revision ports.Timestamp, p place) (record, error) {
	r := record{revision: revision}
	if revision == 0 {
		return r, nil
	}
	err := readJSON(dir, recordName(revision), func(id identity, o dumpfile.Object) (err error) {
		switch {
		case id.job != job:
			return errForeign
		case string(o["crc32"]) != recordChecksum(o["first"], o["defects"]):
			return errors.New("its checksum does not match")
		}
		r.first, err = o.Timestamp("first")
		return errors.Join(err, json.Unmarshal(o["defects"], &r.findings))
	})
	if err != nil {
		r.findings = []finding{{Kind: foundUnknown, Place: p, Through: revision}}
	}
	return r, err
}
