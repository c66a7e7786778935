package dump

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// smallChunk is a chunk size at which a chunk has three of the pairs of numbered.
const smallChunk = 3 * (dumpfile.PairOverhead + 8)

// shuffledRows returns the rows of d in random order. Some keys first occur with an outdated value.
func shuffledRows(d data, random *rand.Rand) string {
	rows := slices.Collect(strings.Lines(rowsOf(d)))
	random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	outdated := strings.ReplaceAll(strings.Join(rows[len(rows)/2:], ""), "value ", "outdated ")
	return outdated + strings.Join(rows, "")
}

// inputForm is one way in which pairs reach Load.
type inputForm struct {
	text string
	open func(string) io.Reader
}

func (f inputForm) reader() io.Reader { return f.open(f.text) }

func inputForms(d data, raw bool) []inputForm {
	whole, shuffled := dumpText(d, raw), shuffledRows(d, rand.New(rand.NewPCG(1, 3)))
	return []inputForm{{whole, file}, {whole, pipe}, {rowsOf(d), file}, {shuffled, file}, {shuffled, pipe}}
}

func TestOtherDataInRangeNeedsOverwrite(t *testing.T) {
	pairs := numbered(12)
	for i, form := range inputForms(pairs, false) {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			opts := LoadOptions{chunkSize: smallChunk, Atomic: i%2 == 0, LastWins: true}
			stored := data{"k0001": pairs["k0001"]}
			for _, foreign := range []string{"k0011", "k0010+"} {
				stored[foreign] = "foreign"
				store(w, db, false, stored)
				_, err := Load(w.Context(), db, form.reader(), opts)
				var notEmpty *NotEmptyError
				require.ErrorAs(w, err, &notEmpty)
				require.Equal(w, &NotEmptyError{Key: []byte(foreign), InInput: pairs[foreign] != ""}, notEmpty)
				require.Equal(w, app.NotApplied, app.OutcomeOf(err))
				require.Equal(w, stored, contents(w, db, false))
			}
			opts.Overwrite = true
			_, err := Load(w.Context(), db, form.reader(), opts)
			w.NoErr(err)
			maps.Copy(stored, pairs)
			require.Equal(w, stored, contents(w, db, false))
		})
	}
}

func TestRangeOfRowsEndsAtTheirKeysButThatOfDumpDoesNot(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, data{"a": "1", "k0002\x00": "2"})
		_, err := Load(w.Context(), db, file(rowsOf(numbered(3))), LoadOptions{})
		w.NoErr(err)
		_, err = Load(w.Context(), db, file(dumpText(data{"a": "1"}, false)), LoadOptions{})
		require.ErrorIs(w, err, ErrNotEmpty)
	})
}

func TestKeyCreatedDuringLoadIsNotOverwritten(t *testing.T) {
	pairs := numbered(3)
	for _, atomic := range []bool{false, true} {
		for _, value := range []string{"foreign", pairs["k0001"]} {
			simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
				created := false
				report, err := Load(w.Context(), db, file(rowsOf(pairs)), LoadOptions{
					Atomic: atomic, OnProgress: func(r LoadReport) {
						if r.Phase == Writing && !created {
							created = true
							store(w, db, false, data{"k0001": value})
						}
					},
				})
				if value == "foreign" {
					require.ErrorIs(w, err, ErrNotEmpty)
					require.Equal(w, data{"k0001": value}, contents(w, db, false))
					return
				}
				w.NoErr(err)
				require.Equal(w, [2]int64{2, 1}, [2]int64{report.Written, report.Existing})
			})
		}
	}
}

func TestDefectWritesNothingUnlessDumpComesFromPipe(t *testing.T) {
	whole := dumpText(numbered(12), false)
	cut := whole[:strings.LastIndex(whole, "{")]
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		opts := LoadOptions{Name: "backup", chunkSize: smallChunk, Parallel: 1}
		atomic := opts
		atomic.Atomic = true
		rows := rowsOf(numbered(12)) + "{"
		for r, opts := range map[io.Reader]LoadOptions{file(cut): opts, pipe(cut): atomic, pipe(rows): opts} {
			_, err := Load(w.Context(), db, r, opts)
			require.ErrorIs(w, err, ErrFormat)
			require.ErrorContains(w, err, "; 0 keys were written")
		}
		require.Empty(w, contents(w, db, false))

		report, err := Load(w.Context(), db, pipe(cut), opts)
		require.EqualError(w, err, fmt.Sprintf("tikvx: load backup: %v; %d keys were written", ErrIncomplete, report.Written))
		require.Equal(w, app.Unknown, app.OutcomeOf(err))
		require.Equal(w, numbered(int(report.Written)), contents(w, db, false))
	})
}

func TestComparisonOutlastsAnElection(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
		elected := time.Now().Add(20 * time.Second)
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
			if time.Now().Before(elected) {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultNotLeader})
			}
		})
		db := w.Client("restore", app.WithDefaultTimeout(10*time.Second))
		_, err := Load(w.Context(), db, file(dumpText(numbered(3), false)), LoadOptions{})
		w.NoErr(err)
		require.Equal(w, numbered(3), contents(w, db, false))
	})
}

func TestDryRunOnlyReads(t *testing.T) {
	pairs := numbered(12)
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		stored := data{"k0004": pairs["k0004"]}
		store(w, db, false, stored)
		for _, form := range inputForms(pairs, false) {
			report, err := Load(w.Context(), db, form.reader(), LoadOptions{DryRun: true, RegionSize: 1, LastWins: true})
			w.NoErr(err)
			require.Equal(w, [3]int64{12, 1, 0}, [3]int64{report.Keys, report.Existing, report.Written})
		}
		require.Equal(w, stored, contents(w, db, false))
		w.Do(func(world *sim.World) { require.Len(w, world.Regions(), 1) })
	})
}

func TestLastLineOfKeyWinsAndNoTemporaryFileStays(t *testing.T) {
	dir, pairs := t.TempDir(), numbered(40)
	text := shuffledRows(pairs, rand.New(rand.NewPCG(1, 4)))
	for _, runSize := range []int{1, 500, 0} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			opts := LoadOptions{TempDir: dir, LastWins: true, runSize: runSize, chunkSize: smallChunk}
			report, err := Load(w.Context(), db, pipe(text), opts)
			w.NoErr(err)
			require.Equal(w, pairs, contents(w, db, false))
			require.Equal(w, [2]int64{40, 20}, [2]int64{report.Written, report.Duplicates})

			opts.TempDir = filepath.Join(dir, "missing")
			_, err = Load(w.Context(), db, pipe(text), opts)
			require.Equal(w, runSize > 0, errors.Is(err, os.ErrNotExist), err)
		})
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestBatchesRespectTheLimitsOfTheClient(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
		db := w.Client("limited", app.WithLimits(app.Limits{Txn: 40}))
		_, err := Load(w.Context(), db, file(rowsOf(numbered(10))), LoadOptions{})
		w.NoErr(err)
		require.Equal(w, numbered(10), contents(w, db, false))
		longKey := rowsOf(data{strings.Repeat("k", 7280): "v"})
		_, err = Load(w.Context(), w.Client("default"), file(longKey), LoadOptions{})
		require.ErrorIs(w, err, app.ErrTooLarge)
		require.ErrorIs(w, err, ErrFormat)
	})
}

func TestFileThatChangesDuringLoadIsRejected(t *testing.T) {
	for _, n := range []int{2, 4} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			r := strings.NewReader(rowsOf(numbered(3)))
			_, err := Load(w.Context(), db, r, LoadOptions{RegionSize: 1, OnProgress: func(report LoadReport) {
				if report.Phase == Splitting {
					r.Reset(rowsOf(numbered(n)))
				}
			}})
			require.ErrorIs(w, err, errChanged)
		})
	}
}

// loseReplies applies the requests of a command type and loses their replies, until remove is called.
func loseReplies(w *simtest.World, verb ports.Verb) (remove func()) {
	return w.Intercept(verb, func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) })
}

func TestUnknownOutcomeIsResolvedOrReported(t *testing.T) {
	text := rowsOf(numbered(3))
	simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
		defer loseReplies(w, ports.VerbCommit)()
		report, err := Load(w.Context(), w.Client("c", app.WithDefaultTimeout(time.Second)), file(text), LoadOptions{})
		w.NoErr(err)
		require.EqualValues(w, 3, report.Written)
	})
	for verb, opts := range map[ports.Verb]LoadOptions{
		ports.VerbCommit: {}, ports.VerbRawBatchPut: {Raw: true, RawOptions: []app.RawOption{app.Atomic()}},
	} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
			db := w.Client("c", app.WithDefaultTimeout(time.Second))
			removeWrite, removeCheck := loseReplies(w, verb), loseReplies(w, ports.VerbCheckTxnStatus)
			_, err := Load(w.Context(), db, file(text), opts)
			require.ErrorContains(w, err, "0 keys were written, and 3 more may have been")
			require.Equal(w, app.Unknown, app.OutcomeOf(err))
			removeWrite()
			removeCheck()
			report, err := Load(w.Context(), db, file(text), opts)
			w.NoErr(err)
			require.EqualValues(w, 3, report.Existing)
		})
	}
}

// killAfter cuts a client off at its n-th write request, as kill -9 does: no later write, rollback or heartbeat reaches
// a store. That request itself arrives late.
func killAfter(w *simtest.World, client string, n int, delay time.Duration, killed func()) {
	for _, verb := range []ports.Verb{
		ports.VerbPrewrite, ports.VerbCommit, ports.VerbFlush, ports.VerbBatchRollback, ports.VerbResolveLock,
		ports.VerbTxnHeartBeat, ports.VerbCheckTxnStatus, ports.VerbRawBatchPut, ports.VerbRawBatchDelete,
	} {
		w.Intercept(verb, func(x *sim.Exchange) {
			if x.Client != client {
				return
			}
			if n--; n == 0 {
				x.Delay(delay)
				killed()
			} else if n < 0 {
				x.Drop()
			}
		})
	}
}

func TestKilledLoadIsFinishedByRepeatingIt(t *testing.T) {
	pairs, dir := numbered(24), t.TempDir()
	for seed := range seeds(20) {
		random := rand.New(rand.NewPCG(seed, 5))
		opts := LoadOptions{
			Raw: seed%4 == 0, Atomic: seed%4 == 1, Parallel: 1 + random.IntN(4), RegionSize: 100,
			TempDir: dir, LastWins: true, chunkSize: smallChunk, runSize: 500,
		}
		form := inputForms(pairs, opts.Raw)[seed%5]
		simulate(t, sim.Config{RawKeys: opts.Raw}, seed, func(w *simtest.World, db *app.Client) {
			for i, name := range []string{"first", "second"} {
				ctx, cancel := context.WithCancel(w.Context())
				killAfter(w, name, 1+random.IntN(6), time.Duration(random.IntN(20))*time.Millisecond, cancel)
				options := []app.ClientOption{app.WithDefaultTimeout(10 * time.Second), app.FastCommits()}
				_, err := Load(ctx, w.Client(name, options[:1+random.IntN(2)]...), form.reader(), opts)
				if i == 0 && !opts.Atomic || err != nil {
					require.ErrorIs(w, err, context.Canceled)
				}
				cancel()
				if n := len(contents(w, db, opts.Raw)); opts.Atomic {
					require.Contains(w, []int{0, len(pairs)}, n)
				}
			}
			report, err := Load(w.Context(), db, form.reader(), opts)
			w.NoErr(err)
			require.EqualValues(w, len(pairs), report.Written+report.Existing)
			require.Equal(w, pairs, contents(w, db, opts.Raw))
		})
	}
}

func TestLoadAndDumpUnderFaults(t *testing.T) {
	pairs := numbered(30)
	for seed := range uint64(8) {
		raw := seed%4 == 0
		simulate(t, sim.Config{RawKeys: raw, Faults: sim.AllFaults}, seed, func(w *simtest.World, db *app.Client) {
			w.Go("copy", func(ctx context.Context) error {
				opts := LoadOptions{Atomic: seed%4 == 1, Parallel: 3, RegionSize: 100, chunkSize: smallChunk}
				report, err := Load(ctx, db, file(dumpText(pairs, raw)), opts)
				if err != nil {
					return err
				}
				require.EqualValues(w, len(pairs), report.Written)
				var text strings.Builder
				if _, err := Write(ctx, db, &text, WriteOptions{Raw: raw}); err != nil {
					return err
				}
				require.Equal(w, pairs, mustRead(w, text.String()))
				return nil
			})
			w.Wait()
		})
	}
}

func TestAtomicLoadOverridesDefaultsThatExcludePipelining(t *testing.T) {
	t.Parallel()
	for _, option := range []app.TxnOption{app.Serializable(), app.Pessimistic()} {
		simulate(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
			db := w.Client("with defaults", app.WithTxnDefaults(option))
			_, err := Load(w.Context(), db, file(rowsOf(numbered(3))), LoadOptions{Atomic: true})
			w.NoErr(err)
			require.Equal(w, numbered(3), contents(w, db, false))
		})
	}
}
