package app

import (
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// serverMessage returns the error message from the server or the connection, or "". The message may contain keys.
func serverMessage(f *sm.Failure) string {
	if k := f.KeyError; k != nil {
		switch k.Kind {
		case ports.KeyErrorOther, ports.KeyAbort, ports.KeyRetryable:
			return k.Text
		default: // the other kinds have structured fields
			return ""
		}
	}
	return f.Cause.Text
}

// explain stores a server's error message in e, and refines the code and text of a rejection from it. TiKV reports some
// errors only as text (tikv: src/storage/errors.rs, src/storage/mvcc/mod.rs), in Rust's Display format for raw commands
// and in Debug format for the others.
func (e *Error) explain(reason string) {
	e.Detail = ports.Redact(reason)
	if e.Code != ErrRejected {
		return
	}
	version := fieldValue(reason, "storage: ", "storage_api_version: ")
	switch {
	case strings.Contains(reason, "KeyTooLarge {"):
		e.setTooLarge("key", "in TiKV's encoding", fieldValue(reason, "size: "), fieldValue(reason, "limit: "))
	case strings.HasPrefix(reason, "max key size exceeded"):
		e.setTooLarge("key", "", fieldValue(reason, "size: "), fieldValue(reason, "limit: "))
	case e.Fault == ports.FaultRaftEntryTooLarge:
		e.setTooLarge("request", "more than TiKV's raftstore.raft-entry-max-size",
			fieldValue(reason, "entry size "), "")
	case strings.Contains(reason, "ApiVersionNotMatched {"), strings.HasPrefix(reason, "Api version in request"):
		requested := fieldValue(reason, "request: ", "req_api_version: ")
		e.Text = "the cluster has API version " + version + ", the request is of version " + requested
		switch {
		case strings.EqualFold(version, "V2"):
			e.Text += "; open the client with WithKeyspace"
		case strings.EqualFold(requested, "V2"):
			e.Text += "; WithKeyspace needs storage.api-version 2"
		}
	case strings.Contains(reason, "InvalidKeyMode {"), strings.Contains(reason, "InvalidKeyRangeMode {"),
		strings.HasPrefix(reason, "Key mode mismatched"):
		e.Text = "the request is for " + keyModeOf(fieldValue(reason, "cmd: ")) +
			" keys, and its key is none in a cluster of API version " + version + "; open the client with WithKeyspace"
	case e.Fault == ports.FaultFlashbackInProgress:
		e.Text = "a flashback"
		if start := fieldValue(reason, "start_ts "); start != "unknown" {
			e.Text = flashbackPrefix + start // the name of its GC barrier
		}
		e.Text += " has closed the range: see ResumeFlashback, or CancelFlashback if its job is lost"
	case isDecodeError(reason):
		e.Text = "the range holds data that no transaction wrote, as raw keys"
	case reason != "":
		e.Text = ""
	}
}

func (e *Error) setTooLarge(argument, text, size, limit string) {
	e.Code, e.Argument, e.Text = ErrTooLarge, argument, text
	e.Size, _ = strconv.Atoi(size)
	e.Limit, _ = strconv.Atoi(limit)
}

// fieldValue returns the redacted word that follows the first of names that occurs in text, or "unknown".
func fieldValue(text string, names ...string) string {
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

// keyModeOf returns "raw" or "transactional" for the name of a TiKV command.
func keyModeOf(command string) string {
	if strings.HasPrefix(command, "raw_") {
		return "raw"
	}
	return "transactional"
}

// isDecodeError reports whether a store's message says that it could not decode stored data. This happens when a
// transactional read encounters raw keys.
func isDecodeError(reason string) bool {
	for _, sign := range [...]string{"Codec(", "BadFormatLock", "BadFormatWrite", "KeyVersion", "DefaultNotFound"} {
		if strings.Contains(reason, sign) {
			return true
		}
	}
	return false
}
