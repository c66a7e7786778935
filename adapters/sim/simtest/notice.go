package simtest

import (
	"cmp"
	"os"
)

// notify shows a text at once. A test's log would appear only when the test ends, and go test can hold the standard
// error back too, so cmd/simtest names a file from which it copies.
func notify(text string) {
	file, err := os.OpenFile(os.Getenv("SIMTEST_NOTICES"), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = file.WriteString(text)
		err = cmp.Or(err, file.Close())
	}
	if err != nil {
		_, _ = os.Stderr.WriteString(text)
	}
}
