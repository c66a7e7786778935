package kernel

import "github.com/tikvx/tikvx/ports/enum"

// Note is a kind of record in the hash and trace of a run. Its numeric value is part of the hash.
type Note uint8

// The notes. Append new notes at the end, because renumbering changes the hashes of runs.
const (
	NoteSubmit Note = iota
	NoteArrive
	NoteExecute
	NoteReply
	NoteLost
	NoteUnsent
	NoteTimer
	NoteTimestamp
	NotePlaced
	NoteRefused
	NoteProbed
	NoteFault
	NoteSplit
	NoteLeader
	NoteCrash
	NoteRestart
	NoteHang
	NoteResume
	NoteTask
	NoteHeal
	NoteWorkload
	NoteClientCrash
	NoteAdmin
	NoteMerging
	NoteMerged
	NoteMergedBack
	NotePeers
	NoteReady
	NoteCompact
	NoteWait
	NoteBehind
	NoteSevered
	NoteDisk
	NoteMended
	NoteFlashback
	NoteOverload
	NoteRelief
	NoteBuckets
	NoteBucketsKnown
)

// String implements [fmt.Stringer].
func (n Note) String() string {
	return enum.Name(n, "Note", []string{
		NoteSubmit: "submit", NoteArrive: "arrive", NoteExecute: "execute", NoteReply: "reply", NoteLost: "lost",
		NoteUnsent: "unsent", NoteTimer: "timer", NoteTimestamp: "timestamp", NotePlaced: "placed",
		NoteRefused: "refused", NoteProbed: "probed", NoteFault: "fault", NoteSplit: "split", NoteLeader: "leader",
		NoteCrash: "crash", NoteRestart: "restart", NoteHang: "hang", NoteResume: "resume", NoteTask: "task",
		NoteHeal: "heal", NoteWorkload: "workload", NoteClientCrash: "client crash", NoteAdmin: "admin",
		NoteMerging: "merging", NoteMerged: "merged", NoteMergedBack: "merged back", NotePeers: "peers",
		NoteReady: "ready", NoteCompact: "compact", NoteWait: "wait", NoteBehind: "behind", NoteSevered: "severed",
		NoteDisk: "disk", NoteMended: "mended", NoteFlashback: "flashback", NoteOverload: "overload",
		NoteRelief: "relief", NoteBuckets: "buckets", NoteBucketsKnown: "buckets known",
	})
}
