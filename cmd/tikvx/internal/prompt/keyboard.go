package prompt

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/nyaosorg/go-readline-ny/keys"
)

// maxLine is the length in bytes of the longest line that certainly arrives whole. Linux cuts a line at 4,095 bytes if
// it arrives while a command runs.
const maxLine = 4094

// keyboard is the terminal as the library sees it during one line. It passes on only text and editing keys.
type keyboard struct {
	next  func() (key, error)
	width int
	// line is the text that is being edited.
	line string
	// rejection says why the line is not what the user has sent, or is nil.
	rejection error
}

// IsOpen returns true, since [Reader.ReadLine] sets the terminal's mode.
func (*keyboard) IsOpen() bool { return true }

// Open is not called for a terminal that is open.
func (*keyboard) Open(func(width, height int)) error { return nil }

// Close is called only after Open.
func (*keyboard) Close() error { return nil }

// Size returns the room for the prompt and the line.
func (k *keyboard) Size() (width, height int, _ error) { return k.width, 1, nil }

// GetKey returns the next editing key, or text to insert.
func (k *keyboard) GetKey() (string, error) {
	for {
		switch next, err := k.next(); {
		case err != nil:
			return "", err
		case next.text == "\r", next.text == "\n":
			return keys.CtrlM, nil
		case !utf8.ValidString(next.text):
			k.reject(`bytes that are not UTF-8; write them as \xff`)
		case !isControl(next.text[0]):
			if len(k.line)+len(next.text) <= maxLine {
				return next.text, nil
			}
			k.reject(fmt.Sprintf("more than %d bytes; a script has no such limit", maxLine))
		case next.pasted:
			k.dropPasted(next.text)
		case next.text == keys.CtrlC:
			return "", ErrCleared
		case editingKey(next.text) != "":
			return editingKey(next.text), nil
		}
	}
}

func (k *keyboard) reject(what string) {
	k.rejection = fmt.Errorf("%w: the line has %s", ErrRejected, what)
}

// dropPasted rejects the line for a pasted control character, unless that is a tab which indents it.
func (k *keyboard) dropPasted(control string) {
	if control != "\t" || strings.Trim(k.line, " ") != "" {
		k.reject(`a pasted tab or control character; write it as \t or \x1b`)
	}
}

// editingKey returns the library's code for a control character or escape sequence, or "" if the key is ignored. The
// library would insert a key that it does not know into the line.
func editingKey(sent string) string {
	switch sent {
	case keys.CtrlA, keys.CtrlB, keys.CtrlD, keys.CtrlE, keys.CtrlF, keys.CtrlH, keys.CtrlI, keys.CtrlK, keys.CtrlL,
		keys.CtrlN, keys.CtrlP, keys.CtrlT, keys.CtrlU, keys.CtrlW, keys.CtrlY, keys.Backspace, keys.Delete,
		keys.Up, keys.Down, keys.Left, keys.Right, keys.Home, keys.End,
		keys.CtrlLeft, keys.CtrlRight, keys.AltB, keys.AltD, keys.AltF:
		return sent
	case "\x1bOA", "\x1bOB", "\x1bOC", "\x1bOD", "\x1bOF", "\x1bOH": // cursor keys in application mode
		return "\x1b[" + sent[2:]
	case "\x1b[1~":
		return keys.Home
	case "\x1b[4~":
		return keys.End
	case "\x1b[1;3D": // Alt-Left
		return keys.AltB
	case "\x1b[1;3C": // Alt-Right
		return keys.AltF
	}
	return ""
}
