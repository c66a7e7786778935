package kernel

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
