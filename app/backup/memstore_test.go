package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
)

var errOutage = errors.New("the store is down")

type memObject struct {
	data     []byte
	modified time.Time
}

// memStore is a [Store] in memory.
type memStore struct {
	mu      sync.Mutex
	random  *rand.Rand
	objects map[string]memObject
	// failures is the percentage of calls that stall and then fail, before or after their effect.
	failures int
	// before, if not nil, is called before each call. Its error fails the call.
	before func(ctx context.Context, op, name string) error
	// onChange, if not nil, gets the content after each change.
	onChange func(map[string]memObject)
	// calls lists the calls that had an effect, as "op name".
	calls []string
}

func newMemStore(seed uint64) *memStore {
	return &memStore{random: rand.New(rand.NewPCG(seed, 1)), objects: map[string]memObject{}}
}

func (s *memStore) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *memStore) choose(n int) (i int) {
	s.set(func() { i = s.random.IntN(n) })
	return i
}

func (s *memStore) content() (objects map[string]memObject) {
	s.set(func() { objects = maps.Clone(s.objects) })
	return objects
}

// called returns the calls that begin with prefix and contain part.
func (s *memStore) called(prefix, part string) (calls []string) {
	s.set(func() {
		for _, call := range s.calls {
			if strings.HasPrefix(call, prefix) && strings.Contains(call, part) {
				calls = append(calls, call)
			}
		}
	})
	return calls
}

// expire removes old objects, as a lifecycle rule does.
func (s *memStore) expire(age time.Duration) {
	s.set(func() {
		maps.DeleteFunc(s.objects, func(_ string, o memObject) bool { return time.Since(o.modified) > age })
	})
}

func (s *memStore) do(ctx context.Context, op, name string, perform func() error) (err error) {
	var fails, isPerformed bool
	var before func(context.Context, string, string) error
	s.set(func() { fails, isPerformed, before = s.random.IntN(100) < s.failures, s.random.IntN(3) == 0, s.before })
	if before != nil {
		err = before(ctx, op, name)
	}
	if fails {
		_ = sleep(ctx, time.Duration(s.choose(3000))*time.Millisecond)
	}
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	s.set(func() {
		if fails && !isPerformed {
			return
		}
		err = perform()
		s.calls = append(s.calls, op+" "+name)
		if s.onChange != nil && (op == "put" || op == "delete") {
			s.onChange(maps.Clone(s.objects))
		}
	})
	if fails {
		return errOutage
	}
	return err
}

func (s *memStore) Put(ctx context.Context, name string, content io.Reader, _ int64) error {
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return s.do(ctx, "put", name, func() error {
		if _, exists := s.objects[name]; exists {
			return fs.ErrExist
		}
		s.objects[name] = memObject{data, time.Now()}
		return nil
	})
}

func (s *memStore) Open(ctx context.Context, name string) (r io.ReadCloser, _ error) {
	err := s.do(ctx, "open", name, func() error {
		o, exists := s.objects[name]
		if !exists {
			return fs.ErrNotExist
		}
		r = io.NopCloser(bytes.NewReader(o.data))
		return nil
	})
	return r, err
}

func (s *memStore) List(ctx context.Context, prefix string) (list []Object, _ error) {
	err := s.do(ctx, "list", prefix, func() error {
		for name, o := range s.objects {
			if strings.HasPrefix(name, prefix) {
				list = append(list, Object{Name: name, Size: int64(len(o.data)), Modified: o.modified})
			}
		}
		return nil
	})
	return list, err
}

func (s *memStore) Delete(ctx context.Context, name string) error {
	return s.do(ctx, "delete", name, func() error {
		delete(s.objects, name)
		return nil
	})
}

func objectsOf(objects map[string]memObject, job string) map[string]memObject {
	objects = maps.Clone(objects)
	maps.DeleteFunc(objects, func(name string, _ memObject) bool { return !strings.HasPrefix(name, job+"/") })
	return objects
}

// openCopies returns the copies in a store with the given content, by their jobs.
func openCopies(t require.TestingT, objects map[string]memObject) map[string]*Copy {
	store := newMemStore(0)
	store.objects = objects
	list, err := OpenCopies(context.Background(), store, ReadOptions{Decrypt: unscramble})
	require.NoError(t, err)
	copies := map[string]*Copy{}
	for _, c := range list {
		copies[c.Folder()] = c
	}
	return copies
}

// scrambler stands in for a cipher. It writes a header, and inverts all bits.
type scrambler struct{ w io.Writer }

const scrambleHeader = "scrambled"

func scramble(w io.Writer) (io.WriteCloser, error) {
	_, err := io.WriteString(w, scrambleHeader)
	return scrambler{w}, err
}

func invert(p []byte) []byte {
	p = bytes.Clone(p)
	for i := range p {
		p[i] = ^p[i]
	}
	return p
}

func (s scrambler) Write(p []byte) (int, error) { return s.w.Write(invert(p)) }
func (scrambler) Close() error                  { return nil }

func unscramble(r io.Reader) (io.Reader, error) {
	data, err := io.ReadAll(r)
	data = bytes.TrimLeft(bytes.TrimPrefix(data, []byte(fakeAgeIntro)), " ")
	data, hasHeader := bytes.CutPrefix(data, []byte(scrambleHeader))
	if err == nil && !hasHeader {
		err = errors.New("it is not scrambled")
	}
	return bytes.NewReader(invert(data)), err
}
