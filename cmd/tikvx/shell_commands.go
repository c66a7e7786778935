package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/ports/redact"
)

// shellEntry is a command of the shell.
type shellEntry struct {
	name, alias string
	build       func(*target) *cobra.Command
}

// shellEntries lists the shell's commands in the order of its help.
func shellEntries() []shellEntry {
	control := func(name, alias, short string) shellEntry {
		return shellEntry{name: name, alias: alias, build: func(*target) *cobra.Command {
			return &cobra.Command{
				Use: name, Short: short, Args: exactArgs(0), RunE: func(*cobra.Command, []string) error { return nil },
			}
		}}
	}
	return []shellEntry{
		{"get", "", getCommand}, {"put", "set", putCommand}, {"del", "delete", delCommand}, {"scan", "", scanCommand},
		{"delete-range", "", deleteRangeCommand}, {"count", "", countCommand}, {"watch", "", watchCommand},
		control("begin", "", "Begin a serializable transaction"),
		{"expect", "", expectCommand},
		control("commit", "", "Commit the transaction"),
		control("rollback", "", "End the transaction, and write nothing"),
		{"help", "", shellHelpCommand},
		control("exit", "quit", "Roll back an open transaction, and leave the shell"),
	}
}

// command builds the command of a name. Each line needs a new one, because flags keep their values.
func (s *interpreter) command(name string) (*cobra.Command, error) {
	entries := shellEntries()
	i := slices.IndexFunc(entries, func(e shellEntry) bool { return name != "" && (e.name == name || e.alias == name) })
	if i < 0 {
		var all cobra.Command
		for _, e := range entries {
			all.AddCommand(e.build(s.t))
		}
		return nil, usageError(unknownCommand(&all, fmt.Sprintf("%.40s", redact.Text(name))).Error() + " (see help)")
	}
	cmd := entries[i].build(s.t)
	flags := cmd.Flags()
	flags.Var(newDurationFlag(new(time.Duration), 0), "timeout", "time limit for this whole command, 0 for no limit")
	flags.BoolP("help", "h", false, "print this help")
	for _, flag := range foreignFlags {
		_ = flags.MarkHidden(flag.name) // fails if the command lacks the flag
	}
	_ = flags.MarkHidden("literal") // every value is literal
	return cmd, nil
}

// errUnexpected is the error of an expect that does not hold.
var errUnexpected = errors.New("expect failed")

func expectCommand(t *target) *cobra.Command {
	keys := t.keyFlags()
	var values valueFlags
	var absent bool
	cmd := &cobra.Command{
		Use: "expect KEY {VALUE | --absent}", Short: "Require a key to have the given value, or to be absent",
		Args: func(cmd *cobra.Command, args []string) error {
			if absent {
				return exactArgs(1)(cmd, args)
			}
			return valueArgs(2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := keys.parse("KEY", args[0])
			var want []byte
			if err == nil && !absent {
				want, err = values.parse(cmd.Context(), t, args[1])
			}
			if err != nil {
				return err
			}
			check := func(ctx context.Context, tx *tikvx.Txn) error {
				switch value, err := tx.Get(ctx, key); {
				case errors.Is(err, tikvx.ErrNotFound) && absent:
				case errors.Is(err, tikvx.ErrNotFound):
					return fmt.Errorf("%w: the key does not exist", errUnexpected)
				case err != nil:
					return err
				case absent:
					return fmt.Errorf("%w: the key exists%s", errUnexpected, t.describeFound(value))
				case !bytes.Equal(value, want):
					return fmt.Errorf("%w: the key does not have the expected value%s", errUnexpected, t.describeFound(value))
				}
				return nil
			}
			return t.run(cmd, job{
				keys:  tikvx.SingleKey(key),
				inTxn: check, do: func(ctx context.Context, db *tikvx.Client) error { return db.Update(ctx, check) },
			})
		},
	}
	keys.addFormat(cmd)
	values.add(cmd)
	cmd.Flags().BoolVar(&absent, "absent", false, "the key must not exist")
	return cmd
}

// describeFound returns the end of the message of an expect that has found value. It is empty in a script, whose
// messages may go to a log.
func (t *target) describeFound(value []byte) string {
	const maxShown = 200
	switch {
	case !isTerminal(t.in):
		return ""
	case len(value) > maxShown:
		return fmt.Sprintf("; found %d bytes that begin with %s", len(value), syntax.AppendQuoted(nil, value[:maxShown]))
	}
	return "; found " + string(syntax.AppendQuoted(nil, value))
}

func shellHelpCommand(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "List the commands, or show one command's flags",
		Args: func(cmd *cobra.Command, args []string) error { return exactArgs(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				topic, err := t.shell.command(args[0])
				if err != nil {
					return err
				}
				return t.run(cmd, t.shell.printing(commandHelp(topic)))
			}
			var text strings.Builder
			for _, e := range shellEntries() {
				topic := e.build(t)
				fmt.Fprintf(&text, "  %-31s%s\n", topic.Use, topic.Short)
			}
			return t.run(cmd, t.shell.printing(text.String()+"\n"+shellHelp+"\n"))
		},
	}
}

func commandHelp(cmd *cobra.Command) string {
	return fmt.Sprintf("%s: %s.\n\n%s", cmd.Use, cmd.Short, cmd.Flags().FlagUsages())
}

// printing returns a job that prints text.
func (s *interpreter) printing(text string) job {
	write := func() error {
		_, err := io.WriteString(s.t.out, text)
		return err
	}
	return job{
		admin: true,
		do:    func(context.Context, *tikvx.Client) error { return write() },
		inTxn: func(context.Context, *tikvx.Txn) error { return write() },
	}
}

// flagInHelp matches the name of a flag in the first column of a command's help.
var flagInHelp = regexp.MustCompile(`(?m)^  (?:-\w,|   ) (--[\w-]+)`)

// completions returns the commands or flags that begin with the word partial, which follows the text before.
func (s *interpreter) completions(before, partial string) (names []string) {
	words, _, err := syntax.SplitWords(before)
	switch {
	case err != nil:
	case strings.TrimSpace(before) == "", slices.Equal(words, []string{"help"}):
		for _, e := range shellEntries() {
			names = append(names, e.name)
		}
	case len(words) > 0 && strings.HasPrefix(partial, "-"):
		if cmd, err := s.command(words[0]); err == nil {
			for _, match := range flagInHelp.FindAllStringSubmatch(cmd.Flags().FlagUsages(), -1) {
				names = append(names, match[1])
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, partial) })
}
