package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
)

// The edits are known to work from Go 1.oldestGo to Go 1.newestGo.
const oldestGo, newestGo = 25, 27

var supported = fmt.Sprintf("this command supports Go 1.%d to 1.%d, which GOTOOLCHAIN can select", oldestGo, newestGo)

// anyGo is the environment variable that admits other versions.
const anyGo = "SIMTEST_ANY_GO"

// minor returns the minor version of Go, whatever a vendor or a development build has put around it. A version without
// one counts as newer than all known ones.
func (tc toolchain) minor() int {
	match := regexp.MustCompile(`\bgo1\.(\d+)`).FindStringSubmatch(tc.GOVERSION)
	if match == nil {
		return newestGo + 1
	}
	minor, _ := strconv.Atoi(match[1]) // too many digits give the largest int
	return minor
}

// checkVersion rejects an unknown version of Go, whose runtime can break the edits even if all of them match.
func (tc toolchain) checkVersion() error {
	if minor := tc.minor(); oldestGo <= minor && minor <= newestGo || os.Getenv(anyGo) == "1" {
		return nil
	}
	return fmt.Errorf("%s: %s; to try this version anyway, set %s=1, but tests may then crash or not repeat",
		tc.GOVERSION, supported, anyGo)
}
