package arch

import "strings"

// exception allows the violations in one file whose message contains phrase.
type exception struct{ file, phrase, reason string }

const pdLogger = "PD's library logs through a process-wide logger, which one filter for all clients stands in front of"

var exceptions = []exception{
	{"adapters/pd/log.go", "pingcap/log.L", pdLogger},
	{"adapters/pd/log.go", "variable libraryLogger", pdLogger},
	{"adapters/pd/log.go", "variable capture", pdLogger},
	{"adapters/debug/page.go", "variable pageTemplate", "the compiler fills it with the embedded page; nothing writes it"},
	{"adapters/sim/control/page.go", "variable page", "the compiler embeds the page in them; nothing writes them"},
	{"adapters/sim/view/picture.go", "variable page", "the compiler embeds the page in them; nothing writes them"},
	{"ports/admin.go", "enumeration KeyspaceID", "the constants are two special IDs, and an ID prints as a number"},
	{"app/record/line.go", "enumeration Value", "the constants are special values of a hash, which prints as a number"},
	{"clientgo/util/session.go", "in the path", "programs import client-go's package of this name"},
	{"clientgo/util/codec/codec.go", "in the path", "programs import client-go's package of this name"},
}

// applyExceptions returns the violations that no exception covers, and the exceptions that cover no violation.
func applyExceptions(violations []violation, exceptions []exception) (left []violation, unused []exception) {
	used := map[exception]bool{}
	for _, f := range violations {
		excused := false
		for _, e := range exceptions {
			if f.pos.Filename == e.file && strings.Contains(f.text, e.phrase) {
				excused, used[e] = true, true
			}
		}
		if !excused {
			left = append(left, f)
		}
	}
	for _, e := range exceptions {
		if !used[e] {
			unused = append(unused, e)
		}
	}
	return left, unused
}
