package os

import "runtime"

// simExit ends the caller's start, and returns only if there is none.
func simExit(code int) {
	if env, ok := runtime.SimEnv().(interface{ Exit(int) }); ok {
		env.Exit(code)
	}
}

// simHostname returns "" unless the caller's run has a host.
func simHostname() string {
	if env, ok := runtime.SimEnv().(interface{ Hostname() string }); ok {
		return env.Hostname()
	}
	return ""
}
