package main

import (
	"cmp"
	"context"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

const (
	defaultTimeout = 10 * time.Second
	// forever is the timeout of a command without one.
	forever = 10 * 365 * 24 * time.Hour
	// endpointsVariable names the cluster where --pd is missing.
	endpointsVariable = "TIKVX_PD"
)

// target is the cluster that a command is for.
type target struct {
	streams

	pd            []string
	timeout       time.Duration
	ca, cert, key string
	// record is the file to which the client's record is appended, "" for none.
	record string
	// keyspace is the one to which the command is confined; "" is none.
	keyspace string
	// ownKeyspace: the command has set keyspace itself, so that the one in a URL is ignored.
	ownKeyspace bool
	// group is the resource group that the command belongs to; "" is PD's default.
	group string
	// simulated: the command has a cluster of its own.
	simulated bool
}

func (t *target) flags(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.StringSliceVar(&t.pd, "pd", nil, "`ENDPOINTS` of PD, as 127.0.0.1:2379, or several with commas,\n"+
		"or a URL, as tikv://pd1:2379,pd2:2379?keyspace=app&ca=ca.pem\n"+
		"(default: the environment variable "+endpointsVariable+")")
	flags.DurationVar(&t.timeout, "timeout", defaultTimeout, "time to wait for the cluster, 0 for no limit")
	flags.StringVar(&t.ca, "ca", "", "PEM `FILE` of the authorities that signed the cluster's certificates")
	flags.StringVar(&t.cert, "cert", "", "PEM `FILE` of the client's certificate")
	flags.StringVar(&t.key, "key", "", "PEM `FILE` of the client's key")
	flags.StringVar(&t.record, "record", "", "append a record of what is read and written to a `FILE`, for the\n"+
		"command audit")
	flags.StringVar(&t.keyspace, "keyspace", "", "`NAME` of the keyspace that has the keys (stores with API version 2)")
	flags.StringVar(&t.group, "resource-group", "", "`NAME` of the resource group whose quota the command uses")
	for _, name := range []string{"ca", "cert", "key", "record"} {
		completesFiles(root, name)
	}
	_ = root.RegisterFlagCompletionFunc("keyspace", t.completes(math.MaxInt, enabledKeyspaces)) // the flag exists
}

// ignores names the flags of the target that were given to a command that has no use for them.
func (t *target) ignores(cmd *cobra.Command, why string, flags ...string) {
	var given []string
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 0 {
		t.note("%s ignored: %s", strings.Join(given, ", "), why)
	}
}

// refuseEmpty fails for a flag that is given without a value, as by an unset variable of a shell: without the flag the
// command would do something else.
func refuseEmpty(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
			return usageError("--" + name + " is empty")
		}
	}
	return nil
}

// resolve finds out which cluster is meant and checks the flags that say so.
func (t *target) resolve(cmd *cobra.Command) error {
	if t.timeout < 0 {
		return usageError("--timeout is negative; 0 is no limit")
	}
	source := "--pd"
	if !cmd.Flags().Changed("pd") {
		source = endpointsVariable
		if list := os.Getenv(endpointsVariable); list != "" {
			t.pd = strings.Split(list, ",")
		}
	}
	t.simulated = source != "--pd" && len(t.pd) == 0
	if t.simulated {
		t.ignores(cmd, "the cluster is simulated", "ca", "cert", "key", "keyspace", "resource-group")
		return nil
	}
	if list := strings.TrimSpace(strings.Join(t.pd, ",")); pd.IsURL(list) {
		return t.resolveURL(cmd, source, list)
	}
	for i := range t.pd {
		if t.pd[i] = strings.TrimSpace(t.pd[i]); t.pd[i] == "" {
			return usageError(source + " has an empty endpoint")
		}
	}
	if len(t.pd) == 0 {
		return usageError(source + " is empty; leave it out for a simulated cluster")
	}
	return nil
}

// resolveURL takes the endpoints from a URL, and the flags that are not given. A flag overrides the URL in the
// environment, but must agree with the one of --pd.
func (t *target) resolveURL(cmd *cobra.Command, source, text string) error {
	u, err := pd.ParseURL(text)
	if err != nil {
		return usageError(source + ": " + err.Error())
	}
	if t.ownKeyspace {
		u.Keyspace = ""
	}
	t.pd = u.Endpoints
	for _, p := range []struct {
		flag, value string
		field       *string
	}{{"keyspace", u.Keyspace, &t.keyspace}, {"ca", u.CA, &t.ca}, {"cert", u.Cert, &t.cert}, {"key", u.Key, &t.key}} {
		switch {
		case p.value == "" || p.value == *p.field:
		case *p.field == "":
			*p.field = p.value
		case cmd.Flags().Changed("pd"):
			return usageError("--" + p.flag + " contradicts the URL of --pd")
		}
	}
	return nil
}

// job is what a command does on its cluster.
type job struct {
	raw bool
	// real jobs make no sense on a simulated cluster of their own.
	real bool
	// write says that it changes keys.
	write bool
	// long jobs have the timeout for each answer, others for everything.
	long bool
	// lasting jobs have no timeout but one that the command line gives.
	lasting bool
	do      func(ctx context.Context, db *tikvx.Client) error
}

// run opens a client for a job and closes it in the end.
func (t *target) run(cmd *cobra.Command, j job) error {
	if err := refuseEmpty(cmd, "keyspace", "resource-group", "record"); err != nil {
		return err
	}
	if err := t.resolve(cmd); err != nil {
		return err
	}
	if j.real && t.simulated {
		return usageError("no cluster is named: --pd and " + endpointsVariable + " are missing")
	}
	ctx := cmd.Context()
	if t.timeout > 0 && !j.long && (!j.lasting || cmd.Flags().Changed("timeout")) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.timeout)
		defer cancel()
	}
	var mixed mixing
	opts := []tikvx.ClientOption{tikvx.WithObserver(&mixed)}
	if t.record != "" {
		to, err := openRecord(t.record)
		if err != nil {
			return err
		}
		defer to.close(t)
		opts = append(opts, tikvx.WithRecord(to, 1))
	}
	db, err := t.open(ctx, j.raw, opts)
	if err != nil {
		return err
	}
	if j.raw && j.write && mixed.found(ctx, db) {
		t.note("warning: this cluster has transactional keys; raw and transactional keys destroy each other")
	}
	err = j.do(ctx, db)
	closing, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	// What has been answered holds, however closing ends.
	_ = db.Close(closing)
	if err == nil && t.simulated {
		t.note("neither --pd nor %s is set: this was a simulated cluster, which began empty and is gone now",
			endpointsVariable)
	}
	return err
}

func (t *target) open(ctx context.Context, raw bool, opts []tikvx.ClientOption) (*tikvx.Client, error) {
	opts = append(opts, tikvx.WithDefaultTimeout(cmp.Or(t.timeout, forever)))
	if t.simulated {
		db, _, err := embed.Open(sim.Config{RawKeys: raw}, opts...)
		return db, err
	}
	if t.ca != "" || t.cert != "" || t.key != "" {
		opts = append(opts, tikvx.WithTLS(tikvx.TLS{CA: t.ca, Cert: t.cert, Key: t.key}))
	}
	if t.keyspace != "" {
		opts = append(opts, tikvx.WithKeyspace(t.keyspace))
	}
	if t.group != "" {
		opts = append(opts, tikvx.WithResourceGroup(t.group))
	}
	return tikvx.Open(ctx, t.pd, opts...)
}
