package app

import (
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// said returns what a server, or the connection to it, gave as the reason of a failure; "" if nothing. It may contain
// keys.
func said(f *sm.Failure) string {
	if k := f.KeyError; k != nil {
		switch k.Kind {
		case ports.KeyErrorOther, ports.KeyAbort, ports.KeyRetryable:
			return k.Text
		default: // fields say all
			return ""
		}
	}
	return f.Cause.Text
}

// explain takes over the reason that a server gave for a refusal. For some reasons TiKV has nothing but a text (tikv:
// src/storage/errors.rs, src/storage/mvcc/mod.rs). Commands on raw keys are answered with its readable form, the others
// with its debug form.
func (e *Error) explain(reason string) {
	e.Detail = ports.Redact(reason)
	if e.Code != ErrRejected {
		return
	}
	version := part(reason, "storage: ", "storage_api_version: ")
	switch {
	case strings.Contains(reason, "KeyTooLarge {"):
		e.tooLarge("key", "in TiKV's encoding", part(reason, "size: "), part(reason, "limit: "))
	case strings.HasPrefix(reason, "max key size exceeded"):
		e.tooLarge("key", "", part(reason, "size: "), part(reason, "limit: "))
	case e.Fault == ports.FaultRaftEntryTooLarge:
		e.tooLarge("request", "more than TiKV's raftstore.raft-entry-max-size", part(reason, "entry size "), "")
	case strings.Contains(reason, "ApiVersionNotMatched {"), strings.HasPrefix(reason, "Api version in request"):
		asked := part(reason, "request: ", "req_api_version: ")
		e.Text = "the cluster has API version " + version + ", the request is of version " + asked
		switch {
		case strings.EqualFold(version, "V2"):
			e.Text += "; open the client with WithKeyspace"
		case strings.EqualFold(asked, "V2"):
			e.Text += "; WithKeyspace needs storage.api-version 2"
		}
	case strings.Contains(reason, "InvalidKeyMode {"), strings.Contains(reason, "InvalidKeyRangeMode {"),
		strings.HasPrefix(reason, "Key mode mismatched"):
		e.Text = "the request is for " + modeOf(part(reason, "cmd: ")) +
			" keys, and its key is none in a cluster of API version " + version + "; open the client with WithKeyspace"
	case e.Fault == ports.FaultFlashbackInProgress:
		e.Text = "a flashback"
		if start := part(reason, "start_ts "); start != "unknown" {
			e.Text = flashbackPrefix + start // its barrier
		}
		e.Text += " has closed the range: see ResumeFlashback, or CancelFlashback if its job is lost"
	case unreadableData(reason):
		e.Text = "the range holds data that no transaction wrote, as raw keys"
	case reason != "":
		e.Text = ""
	}
}

func (e *Error) tooLarge(argument, text, size, limit string) {
	e.Code, e.Argument, e.Text = ErrTooLarge, argument, text
	e.Size, _ = strconv.Atoi(size)
	e.Limit, _ = strconv.Atoi(limit)
}

// part returns the word behind the first of the names that a text contains.
func part(text string, names ...string) string {
	for _, name := range names {
		if _, rest, found := strings.Cut(text, name); found {
			if end := strings.IndexAny(rest, " ,;})"); end >= 0 {
				rest = rest[:end]
			}
			return ports.Redact(rest)
		}
	}
	return "unknown"
}

// modeOf returns for which kind of keys a command of TiKV is.
func modeOf(command string) string {
	if strings.HasPrefix(command, "raw_") {
		return "raw"
	}
	return "transactional"
}

// unreadableData reports whether a store could not decode what it found, which is so for raw keys in the range of a
// transactional read.
func unreadableData(reason string) bool {
	for _, sign := range [...]string{"Codec(", "BadFormatLock", "BadFormatWrite", "KeyVersion", "DefaultNotFound"} {
		if strings.Contains(reason, sign) {
			return true
		}
	}
	return false
}
