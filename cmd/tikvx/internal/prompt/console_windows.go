package prompt

import (
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// enableEscapes makes a console interpret escape sequences, if it can.
func enableEscapes(out io.Writer) (restore func()) {
	file, ok := out.(*os.File)
	var mode uint32
	if !ok || windows.GetConsoleMode(windows.Handle(file.Fd()), &mode) != nil {
		return func() {}
	}
	console := windows.Handle(file.Fd())
	_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	return func() { _ = windows.SetConsoleMode(console, mode) }
}
