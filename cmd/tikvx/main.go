// Command tikvx reads and writes the keys of a TiKV cluster, serves a simulated cluster to clients in any language, and
// demonstrates the client under faults.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
)

func main() {
	ctx, stop := interruptible(context.Background())
	status := run(ctx, os.Args[1:], streams{in: os.Stdin, out: os.Stdout, problems: os.Stderr})
	stop()
	os.Exit(status)
}

// interruption is the cause of a context that a signal has ended.
type interruption struct{ signal os.Signal }

// Error implements error.
func (i interruption) Error() string { return i.signal.String() }

// interruptible returns a context that the first signal to end the process cancels. The second one ends the process at
// once, as it does by default.
func interruptible(parent context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		select {
		case s := <-signals:
			signal.Stop(signals)
			cancel(interruption{s})
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// run does what a command line says and returns the status to exit with.
func run(ctx context.Context, args []string, s streams) int {
	t := target{streams: s}
	root := command(&t)
	root.SetArgs(args)
	root.SetIn(s.in)
	root.SetOut(s.out)
	root.SetErr(s.problems)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return statusOK
	}
	if errors.Is(err, errAnomalies) { // which were printed
		return statusAnomalies
	}
	if errors.Is(err, errAborted) { // likewise
		return statusAborted
	}
	s.note("%s", explain(err, cmd.CommandPath(), t.simulated))
	if cause := (interruption{}); errors.As(context.Cause(ctx), &cause) {
		return statusOfSignal(cause.signal)
	}
	return statusOf(err)
}

const longHelp = `Read and write a TiKV cluster.

--pd, or the environment variable TIKVX_PD, names the cluster. Without them each
command runs on a simulated cluster of its own, which begins empty and keeps
nothing; "tikvx serve" serves one to several commands, and to other programs.

Results go to standard output, messages to standard error. On a terminal, keys and
values are shown with escapes (\x00, \n, \\); in a pipe or a file they are as stored.

Exit status:
  0    done
  1    the key was not found; the audit has found anomalies;
       the transaction that "outcome" asks about is aborted
  2    wrong command line or input
  3    the cluster was not reached, or did not answer in time
  4    outcome unknown: the write may have happened
  5    any other failure
  130  interrupted (143 by SIGTERM): a write under way may have happened`

// command is the whole command line.
func command(t *target) *cobra.Command {
	root := &cobra.Command{
		Use:     "tikvx",
		Short:   "Read and write a TiKV cluster",
		Long:    longHelp,
		Example: "  tikvx --pd 127.0.0.1:2379 put greeting hello\n  tikvx --pd 127.0.0.1:2379 get greeting",
		Version: version(),
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommand(cmd, args[0])
		},
		SilenceErrors: true,
		SilenceUsage:  true,

		SuggestionsMinimumDistance: 2,
	}
	root.SetFlagErrorFunc(wrongFlag)
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	t.flags(root)
	root.AddCommand(getCommand(t), putCommand(t), delCommand(t), scanCommand(t), pingCommand(t), gcCommand(t),
		barriersCommand(t), regionsCommand(t), storesCommand(t), keyspacesCommand(t), splitCommand(t), locksCommand(t),
		versionsCommand(t), deleteRangeCommand(t), destroyRangeCommand(t), flashbackCommand(t),
		externalTimestampCommand(t), outcomeCommand(t), rawCommand(t), auditCommand(t), serveCommand(t),
		demoCommand(t))
	refuseUnknown(root)
	return root
}

// refuseUnknown lets the commands that cobra adds refuse unknown names. By default they show help, as if nothing were
// wrong.
func refuseUnknown(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "completion":
			for _, shell := range cmd.Commands() {
				shell.Args = words(0)
			}
			cmd.Args = cobra.ArbitraryArgs
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				if len(args) > 0 {
					return usageError(fmt.Sprintf("unknown shell %q", args[0]))
				}
				return cmd.Help()
			}
		case "help":
			show := cmd.Run
			cmd.Run = nil
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				if found, _, err := root.Find(args); err != nil || found == root && len(args) > 0 {
					return unknownCommand(root, strings.Join(args, " "))
				}
				show(cmd, args)
				return nil
			}
		}
	}
}

// version is that of the module, as the Go command recorded it in the program.
func version() string {
	v := "(devel)"
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		v = info.Main.Version
	}
	return fmt.Sprintf("%s %s %s/%s", v, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// words demands so many arguments.
func words(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return usageError("usage: " + cmd.UseLine())
		}
		return nil
	}
}
