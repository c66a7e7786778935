package main

import (
	"errors"
	"os"
	"syscall"

	"github.com/tikvx/tikvx"
)

// The statuses to exit with; longHelp lists them.
const (
	statusOK = iota
	statusNotFound
	statusUsage
	statusUnreachable
	statusUnknown
	statusFailed

	statusAnomalies = 1
	statusAborted   = 1
)

// statusOf returns the exit status for an error.
func statusOf(err error) int {
	switch {
	case errors.Is(err, tikvx.ErrNotFound):
		return statusNotFound
	case errors.As(err, new(usageError)), errors.Is(err, tikvx.ErrMisuse), errors.Is(err, tikvx.ErrTooLarge):
		return statusUsage
	case isUnknown(err):
		return statusUnknown
	case errors.Is(err, tikvx.ErrUnavailable):
		return statusUnreachable
	}
	return statusFailed
}

// isUnknown reports whether a write that ended with err may have happened. An error that is not the client's says
// nothing about writes.
func isUnknown(err error) bool {
	return errors.As(err, new(*tikvx.Error)) && tikvx.OutcomeOf(err) == tikvx.Unknown
}

// statusOfSignal is what shells report of a program that a signal has ended.
func statusOfSignal(s os.Signal) int {
	const bySignal = 128
	if number, ok := s.(syscall.Signal); ok {
		return bySignal + int(number)
	}
	return bySignal + int(syscall.SIGINT)
}
