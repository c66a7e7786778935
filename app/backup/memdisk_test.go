package backup

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing/fstest"
	"testing/iotest"
)

var (
	errFull   = errors.New("no space left on device")
	errKilled = errors.New("the process is dead")
	errIO     = errors.New("input/output error")
)

// memDisk is a folder in memory that can be full, and that loses what was not synced when the power fails.
type memDisk struct {
	mu     sync.Mutex
	random *rand.Rand
	// files is what processes see. durable is the folder at its last sync, and pending the changes of names since then.
	files, durable map[string]*memFile
	pending        []nameChange
	isFull         bool
	// maxBases, unless it is 0, makes the disk full while it has more bases, including a partial one.
	maxBases int
	// refusals counts the writes that found the disk full.
	refusals int
	// unreadable, unless it is nil, selects the files whose reads fail.
	unreadable *readFault
	writer     *process
}

// readFault fails the reads of the files whose names have a prefix: when they are opened, or halfway through.
type readFault struct {
	prefix string
	atOpen bool
	// isDenied makes Open fail for lack of permission.
	isDenied bool
}

// brokenFile is a file whose reads fail.
type brokenFile struct {
	fs.File
	data io.Reader
}

func (f brokenFile) Read(p []byte) (int, error) { return f.data.Read(p) }

type memFile struct {
	data   []byte
	synced int
}

// nameChange removes the name from, and gives file the name to. Either name may be empty.
type nameChange struct {
	from, to string
	file     *memFile
}

func (c nameChange) apply(files map[string]*memFile) {
	delete(files, c.from)
	if c.to != "" {
		files[c.to] = c.file
	}
}

func newMemDisk(seed uint64, files fstest.MapFS) *memDisk {
	d := &memDisk{random: rand.New(rand.NewPCG(seed, 0))}
	d.restore(files)
	return d
}

// restore replaces the folder's files.
func (d *memDisk) restore(files fstest.MapFS) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files, d.pending = map[string]*memFile{}, nil
	for name, f := range files {
		d.files[name] = &memFile{data: slices.Clip(f.Data), synced: len(f.Data)}
	}
	d.durable = maps.Clone(d.files)
}

// copy returns the files that a reader sees.
func (d *memDisk) copy() fstest.MapFS {
	d.mu.Lock()
	defer d.mu.Unlock()
	files := fstest.MapFS{}
	for name, f := range d.files {
		files[name] = &fstest.MapFile{Data: f.data}
	}
	return files
}

// afterPowerLoss returns the files that a power failure may leave: any subset of the pending changes of names, and any
// prefix of the data that was not synced.
func (d *memDisk) afterPowerLoss() fstest.MapFS {
	d.mu.Lock()
	defer d.mu.Unlock()
	names := maps.Clone(d.durable)
	for _, c := range d.pending {
		if d.random.IntN(2) == 0 {
			c.apply(names)
		}
	}
	files := fstest.MapFS{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		f := names[name]
		files[name] = &fstest.MapFile{Data: f.data[:f.synced+d.random.IntN(len(f.data)-f.synced+1)]}
	}
	return files
}

func (d *memDisk) setFull(isFull bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isFull = isFull
}

func (d *memDisk) setMaxBases(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.maxBases = n
}

func (d *memDisk) setUnreadable(fault *readFault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unreadable = fault
}

func (d *memDisk) hasRefused() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.refusals > 0
}

func (d *memDisk) hasRoom() bool {
	bases := 0
	for name := range d.files {
		if strings.HasPrefix(name, "base") {
			bases++
		}
	}
	return !d.isFull && (d.maxBases == 0 || bases <= d.maxBases)
}

func (d *memDisk) change(c nameChange) {
	c.apply(d.files)
	d.pending = append(d.pending, c)
}

// process is the access of one run to a memDisk.
type process struct {
	*memDisk
	// before, if not nil, is called before each operation that changes the disk. Its error fails the operation.
	before func(op, name string) error
	// beforeOpen, if not nil, is called before a file is opened for reading.
	beforeOpen func(name string)
	isDead     bool
	// isUnlocked is set once the lock file is gone, or the folder's path leads elsewhere.
	isUnlocked bool
}

func (p *process) die() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isDead = true
}

// do performs an operation, unless the process is dead.
func (p *process) do(op, name string, perform func() error) error {
	if p.before != nil {
		if err := p.before(op, name); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isDead {
		return errKilled
	}
	return perform()
}

func (p *process) Open(name string) (fs.File, error) {
	if p.beforeOpen != nil {
		p.beforeOpen(name)
	}
	p.mu.Lock()
	f := p.files[name]
	if f == nil {
		p.mu.Unlock()
		return p.copy().Open(name)
	}
	defer p.mu.Unlock()
	file, err := fstest.MapFS{name: {Data: f.data}}.Open(name)
	switch fault := p.unreadable; {
	case fault == nil || !strings.HasPrefix(name, fault.prefix):
		return file, err
	case fault.isDenied:
		return nil, fs.ErrPermission
	case fault.atOpen:
		return nil, errIO
	default:
		return brokenFile{file, io.MultiReader(bytes.NewReader(f.data[:len(f.data)/2]), iotest.ErrReader(errIO))}, err
	}
}

func (p *process) lock() (io.Closer, error) {
	return p, p.do("lock", lockName, func() error {
		if p.writer != nil && !p.writer.isDead {
			return ErrInUse
		}
		p.writer = p
		return nil
	})
}

func (p *process) checkLock() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isUnlocked {
		return ErrFolderLost
	}
	return nil
}

// Close releases the lock.
func (p *process) Close() error {
	p.die()
	return nil
}

func (p *process) create(name string) (diskFile, error) {
	f := openFile{p, name, new(memFile)}
	return f, p.do("create", name, func() error {
		p.change(nameChange{to: name, file: f.file})
		return nil
	})
}

func (p *process) overwrite(name string) (diskFile, error) {
	f := &overwrittenFile{p: p, name: name}
	return f, p.do("overwrite", name, func() error {
		f.file = p.files[name]
		if f.file == nil {
			return fs.ErrNotExist
		}
		return nil
	})
}

// overwrittenFile is an existing file whose writes replace its bytes. A power failure before its next sync damages it.
type overwrittenFile struct {
	openFile
	offset int
}

func (f *overwrittenFile) Write(data []byte) (int, error) {
	return len(data), f.p.do("write", f.name, func() error {
		f.file.data, f.file.synced = slices.Clone(f.file.data), min(f.file.synced, f.offset)
		f.offset += copy(f.file.data[f.offset:], data)
		return nil
	})
}

func (p *process) rename(from, to string) error {
	return p.do("rename", to, func() error {
		if p.files[from] == nil {
			return fs.ErrNotExist
		}
		p.change(nameChange{from, to, p.files[from]})
		return nil
	})
}

func (p *process) remove(name string) error {
	return p.do("remove", name, func() error {
		if p.files[name] == nil {
			return fs.ErrNotExist
		}
		p.change(nameChange{from: name})
		return nil
	})
}

func (p *process) sync() error {
	return p.do("sync", ".", func() error {
		p.durable, p.pending = maps.Clone(p.files), nil
		return nil
	})
}

type openFile struct {
	p    *process
	name string
	file *memFile
}

func (f openFile) Write(data []byte) (n int, _ error) {
	err := f.p.do("write", f.name, func() (err error) {
		n = len(data)
		if !f.p.hasRoom() {
			n, err = n/2, errFull
			f.p.refusals++
		}
		f.file.data = append(f.file.data, data[:n]...)
		return err
	})
	return n, err
}

func (f openFile) Sync() error {
	return f.p.do("sync", f.name, func() error {
		f.file.synced = len(f.file.data)
		return nil
	})
}

func (openFile) Close() error { return nil }
