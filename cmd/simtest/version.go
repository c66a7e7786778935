package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
)

// knownGo is the minor version of Go with which the edits are known to work.
const knownGo = 27

var supported = fmt.Sprintf("this command supports Go 1.%d, which GOTOOLCHAIN can select", knownGo)

// anyGo is the environment variable that admits other versions.
const anyGo = "SIMTEST_ANY_GO"

// minor returns the minor version of Go, whatever a vendor or a development build has put around it. A version without
// one gives 0.
func (tc toolchain) minor() int {
	match := regexp.MustCompile(`\bgo1\.(\d+)`).FindStringSubmatch(tc.GOVERSION)
	if match == nil {
		return 0
	}
	minor, _ := strconv.Atoi(match[1]) // too many digits give the largest int
	return minor
}

// checkVersion rejects an unknown version of Go, whose runtime can break the edits even if all of them match.
func (tc toolchain) checkVersion() error {
	if tc.minor() == knownGo || os.Getenv(anyGo) == "1" {
		return nil
	}
	return fmt.Errorf("%s: %s; to try this version anyway, set %s=1, but tests may then crash or not repeat",
		tc.GOVERSION, supported, anyGo)
}
