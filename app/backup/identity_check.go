package backup

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// This file checks the job and the range in backup.json, or in the note that stands in for it. These files have no
// checksum, and a flipped bit in one of them would make all bases look damaged.

// maxHeadMember limits how much of a gzip member is read to reach the checksum that covers a file's first line.
const maxHeadMember = 64 << 20

func (id *identity) agreesWith(other identity) bool {
	return id.job == other.job && sameRange(id.keys, other.keys)
}

// identityFile returns the name of the file from which the folder was opened.
func (f *folder) identityFile() string {
	if noted, ok := f.dir.(notedFolder); ok {
		return noted.note
	}
	return identityName
}

// checkIdentity fails if no other file agrees with the folder's identity, and a base contradicts it. If a
// note stands in for backup.json, it first tries the other notes.
func (f *folder) checkIdentity() error {
	others := []string{settingsName}
	for _, e := range slices.Backward(f.notes) {
		others = append(others, e.name())
	}
	others = slices.DeleteFunc(others, func(name string) bool { return name == f.identityFile() })
	var dissenters []identity
	for _, name := range others {
		id, err := readIdentityIn(f.dir, name)
		switch {
		case err != nil:
		case f.agreesWith(id):
			return nil
		default:
			dissenters = append(dissenters, id)
		}
	}
	_, isNote := f.dir.(notedFolder)
	stated, witness, isConfirmed := f.askBases()
	if isConfirmed {
		return nil
	}
	if witness == "" && len(dissenters) > 1 && dissenters[0].agreesWith(dissenters[1]) {
		stated = dissenters[0]
	}
	if i := slices.IndexFunc(dissenters, stated.agreesWith); isNote && i >= 0 {
		f.identity = dissenters[i] // the status reports the damaged note
		return nil
	}
	switch {
	case witness == "":
		f.isDisputed = isNote && len(dissenters) == 1
		return nil
	case stated.job != f.job:
		return &FileError{Name: f.identityFile(), Err: fmt.Errorf("%w than %s", errForeign, witness)}
	}
	return &FileError{Name: f.identityFile(), Err: errors.New("its key range differs from the one in " + witness)}
}

// askBases returns the job and the range in a base that can be read, and the name of that base or "".
// isConfirmed is set instead if any base agrees with the folder's identity, or if the newest segment shows that the
// base is foreign.
func (f *folder) askBases() (stated identity, witness string, isConfirmed bool) {
	bases := f.bases
	if f.copy != nil && len(bases) > 1 { // each base costs a request, and old ones may be archived
		bases = bases[len(bases)-1:]
	}
	for _, base := range bases {
		id, ok := f.peek(base)
		if ok && f.agreesWith(id) {
			return identity{}, "", true
		}
		if ok && witness == "" {
			stated, witness = id, base.name()
		}
	}
	if witness != "" && stated.job != f.job && len(f.segments) > 0 {
		id, ok := f.peek(lastOf(f.segments))
		isConfirmed = ok && id.job == f.job
	}
	return stated, witness, isConfirmed
}

// peek returns the job in a file's first line, and the range if the file is a base. It checks a line that disagrees
// with the folder's identity against gzip's checksum. It does not download the rest of an object.
func (f *folder) peek(e entry) (id identity, ok bool) {
	file, err := f.openStream(e)
	if err != nil {
		return id, false
	}
	defer file.Close()
	member, err := gzip.NewReader(file)
	if err != nil {
		return id, false
	}
	member.Multistream(false)
	line, err := readHeadLine(bufio.NewReader(member))
	if err != nil {
		return id, false
	}
	o, err := dumpfile.ParseObject(line)
	if err != nil || json.Unmarshal(o["job"], &id.job) != nil {
		return id, false
	}
	id.keys = f.keys
	if e.kind == baseKind {
		id.keys, err = o.Range()
	}
	if err == nil && !f.agreesWith(id) {
		_, err = io.Copy(io.Discard, io.LimitReader(member, maxHeadMember))
	}
	return id, err == nil
}

// openStream opens a base or a segment, in a copy without a temporary file.
func (f *folder) openStream(e entry) (io.ReadCloser, error) {
	c := f.copy
	if c == nil {
		return f.dir.Open(e.name())
	}
	o := c.objects[e][0]
	switch {
	case o.Archived:
		return nil, errArchived
	case o.isEncrypted() && c.opts.Decrypt == nil:
		return nil, ErrKey
	}
	body, err := c.store.Open(c.ctx, o.Name)
	if err != nil || !o.isEncrypted() {
		return body, err
	}
	plain, err := c.opts.Decrypt(body)
	if err != nil {
		return nil, errors.Join(err, body.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{plain, body}, nil
}

// checkNote returns an error unless the identity in a note agrees with that of the folder.
func (f *folder) checkNote(id identity) error {
	switch {
	case f.agreesWith(id):
		return nil
	case f.isDisputed:
		return errors.New("it contradicts " + f.identityFile() + ", and only a full snapshot can show which file is wrong")
	case id.job != f.job:
		return errForeign
	}
	return errors.New("its key range differs from the backup's")
}
