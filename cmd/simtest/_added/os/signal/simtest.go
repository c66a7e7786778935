package signal

import (
	"os"
	"runtime"
)

// simSignals delivers the signals of the caller's start.
type simSignals interface {
	Notify(chan<- os.Signal, []os.Signal)
	StopSignals(chan<- os.Signal)
	ResetSignals([]os.Signal)
}

// simNotify reports whether the caller is in a run. A real signal would call into the run from outside.
func simNotify(c chan<- os.Signal, signals []os.Signal) bool {
	if env, ok := runtime.SimEnv().(simSignals); ok {
		env.Notify(c, signals)
	}
	return runtime.SimCurrent() != nil
}

func simStop(c chan<- os.Signal) {
	if env, ok := runtime.SimEnv().(simSignals); ok {
		env.StopSignals(c)
	}
}

// simCancel serves Reset and Ignore, and reports whether the caller is in a run.
func simCancel(signals []os.Signal) bool {
	if env, ok := runtime.SimEnv().(simSignals); ok {
		env.ResetSignals(signals)
	}
	return runtime.SimCurrent() != nil
}
