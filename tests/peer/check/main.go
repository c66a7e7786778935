// Command check checks client-go's results from tikvx serve. Package tests/otherclients describes its arguments and
// output.
package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/pingcap/log"
	"go.uber.org/zap"
)

// session is one run of the program.
type session struct {
	ctx     context.Context
	pd      []string
	control string
	// faulty is set in the second pass, in which inject has an effect.
	faulty bool
	checks int
}

func main() {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	s := &session{ctx: context.Background(), pd: []string{os.Args[2]}, control: os.Args[3]}
	connect := s.connectTxn
	if os.Args[1] == "raw" {
		connect = s.connectRaw
	}
	pass := connect()
	pass()
	s.post("reset", "")
	s.faulty = true
	pass()
	fmt.Printf("checks=%d\n", s.checks)
}

// check compares the printed form of an answer with the expected one.
func (s *session) check(what string, got any, want string) {
	s.checks++
	if text := fmt.Sprint(got); text != want {
		fmt.Printf("wrong: %s (faults: %t): got %s, want %s\n", what, s.faulty, text, want)
	}
}

// post calls the control API.
func (s *session) post(path, body string) {
	resp := must(http.Post(s.control+"/api/"+path, "application/json", strings.NewReader(body)))
	defer resp.Body.Close()
	if text := must(io.ReadAll(resp.Body)); resp.StatusCode != http.StatusOK {
		panic(fmt.Sprintf("%s: %s", path, text))
	}
}

// inject adds a line to the fault script in the second pass.
func (s *session) inject(line string) {
	if s.faulty {
		s.post("script", fmt.Sprintf(`{"line": %q}`, line))
	}
}

// restartStores restarts every store in the second pass.
func (s *session) restartStores() {
	for id := 1; s.faulty && id <= 3; id++ {
		s.post(fmt.Sprintf("stores/%d/restart", id), "")
	}
}

// shortly returns a context for a call whose response will be lost.
func (s *session) shortly() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.ctx, 3*time.Second)
}

func ok(err error) {
	if err != nil {
		panic(fmt.Sprintf("%+v", err))
	}
}

func must[T any](v T, err error) T {
	ok(err)
	return v
}

// list splits a text at its spaces.
func list(text string) (items [][]byte) {
	for item := range strings.FieldsSeq(text) {
		items = append(items, []byte(item))
	}
	return items
}
