package main

import (
	"errors"
	"os"
	"syscall"

	"github.com/tikvx/tikvx"
)

// Exit statuses. longHelp documents them.
const (
	statusOK = iota
	statusNotFound
	statusUsage
	statusUnreachable
	statusUnknown
	statusFailed

	statusAnomalies    = 1
	statusNotSwapped   = 1
	statusAborted      = 1
	statusBadBackup    = 1
	statusDamagedTable = 1
)

// statusOf returns the exit status for an error.
func statusOf(err error) int {
	switch {
	case errors.Is(err, tikvx.ErrNotFound), errors.Is(err, errUnexpected):
		return statusNotFound
	case errors.Is(err, errNotSwapped):
		return statusNotSwapped
	case errors.As(err, new(backupProblems)):
		return statusBadBackup
	case errors.As(err, new(tableDamage)):
		return statusDamagedTable
	case isPartialLoad(err):
		return statusUnknown
	case errors.As(err, new(usageError)), errors.Is(err, tikvx.ErrMisuse), errors.Is(err, tikvx.ErrTooLarge):
		return statusUsage
	case isUnknown(err):
		return statusUnknown
	case errors.Is(err, tikvx.ErrUnavailable):
		return statusUnreachable
	}
	return statusFailed
}

// isUnknown reports whether err is a client error with an unknown outcome, so that the write may have been applied.
func isUnknown(err error) bool {
	return errors.As(err, new(*tikvx.Error)) && tikvx.OutcomeOf(err) == tikvx.Unknown
}

// statusOfSignal returns the exit status that shells report for a process killed by the signal.
func statusOfSignal(s os.Signal) int {
	const bySignal = 128
	if number, ok := s.(syscall.Signal); ok {
		return bySignal + int(number)
	}
	return bySignal + int(syscall.SIGINT)
}
