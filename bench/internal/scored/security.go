package scored

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const securityHelp = `Usage: teralog bench security [flags]

Compares the produce throughput of an open broker with that of one that requires
a login, holds many ACLs and traces 1 % of its requests. Neither uses TLS. The
two take turns, and the result is the median ratio of the rounds.

  teralog bench security --rounds 9 --batch 4KiB
`

// RunSecurity is the command `teralog bench security`.
func RunSecurity(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := loadgen.NewLoad("security"), cmdline.NewFlags(securityHelp)
	l.Consumers, l.WarmUp = 0, 0
	volume := int64(512 << 20)
	acls := f.Int("acls", 10_000, "ACLs of the producing user")
	rounds := f.Int("rounds", 10, "runs of each broker")
	f.Var(cmdline.Size(&volume), "volume", "bytes written in each run")
	f.StringVar(&l.Dir, "dir", "", "parent of the broker's temporary directory (default: the system's)")
	f.Var(cmdline.OneOf(&l.Format, "text", "json"), "o", "text or json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	l.TopicFlags(f)
	l.ProducerFlags(f)
	return runScored(ctx, l, f, args, out, func() ([]Score, error) {
		if *acls < 1 || *rounds < 1 {
			return nil, cmdline.Usage(errors.New("--acls and --rounds must be at least 1"))
		}
		l.Records = max(volume/max(l.Size, 1), 10)
		l.WarmBy = l.Records / 10
		return compareSecured(ctx, l, start, *acls, *rounds, loadgen.NewDisplay(notes, l.Quiet))
	})
}

func compareSecured(ctx context.Context, l *loadgen.Load, start loadgen.Start, acls, rounds int, d *loadgen.Display) ([]Score, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	var exported atomic.Int64
	collector := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		exported.Add(n)
	})}
	go collector.Serve(ln)
	defer collector.Close()
	release, err := host.WarmMemory(ctx, 4*l.Records*l.Size)
	if err != nil {
		return nil, err
	}
	defer release()
	runs := [...]func() (*loadgen.Result, error){
		func() (*loadgen.Result, error) { return produceOnCluster(ctx, *l, start, d) },
		func() (*loadgen.Result, error) {
			return produceSecured(ctx, *l, start, acls, "http://"+ln.Addr().String(), d)
		},
	}
	var ratios []float64
	for round := range rounds {
		var results [len(runs)]*loadgen.Result
		for _, i := range []int{round % 2, 1 - round%2} { // so that drift favours neither
			if results[i], err = runs[i](); err != nil {
				return nil, err
			}
		}
		ratios = append(ratios, loadgen.Over(results[1].RecordsPerSecond, results[0].RecordsPerSecond))
	}
	slices.Sort(ratios)
	note := fmt.Sprintf("%.2f to %.2f in %s; %s, %s bytes of spans", ratios[0], ratios[rounds-1], loadgen.Plural(rounds, "round"), loadgen.Plural(acls, "ACL"), loadgen.Thousands(exported.Load()))
	return []Score{AtLeast("throughput against an open broker", (ratios[(rounds-1)/2]+ratios[rounds/2])/2, 0.95, "times", note)}, nil
}

// produceSecured is produceOnCluster on a broker with logins, ACLs and tracing.
func produceSecured(ctx context.Context, l loadgen.Load, start loadgen.Start, acls int, collector string, d *loadgen.Display) (r *loadgen.Result, err error) {
	file, err := os.CreateTemp(l.Dir, "teralog-password-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(file.Name())
	l.Login = &wire.Credentials{User: "admin", Password: rand.Text()}
	_, err = file.WriteString(l.Login.Password)
	if err := cmp.Or(err, file.Close()); err != nil {
		return nil, err
	}
	l.Serve = []string{"--auth", "scram", "--allow-insecure-auth=true", "--admin-password-file", file.Name(), "--trace-endpoint", collector, "--trace-sample", "0.01"}
	return loadgen.WithTopic(ctx, &l, start, func(t *loadgen.Target) (*loadgen.Result, error) {
		t.HTTP = "" // the metrics need a login, and are not reported
		if err := restrict(ctx, t, l.Topic, acls); err != nil {
			return nil, err
		}
		r, err := loadgen.MeasureProduce(ctx, t, &l, d)
		return r, cmp.Or(err, ctx.Err())
	})
}

// restrict replaces the superuser's client with that of a user who has n ACLs,
// of which one allows the topic.
func restrict(ctx context.Context, t *loadgen.Target, topic string, n int) error {
	login := &wire.Credentials{User: "bench", Password: rand.Text()}
	if err := t.Client.CreateUser(ctx, wire.User{Name: login.User}, login.Password); err != nil {
		return err
	}
	acls := make([]wire.ACL, n)
	for i := range acls {
		acls[i] = wire.ACL{Principal: login.User, Type: wire.ResourceTopic, Name: fmt.Sprint("other-", i), Prefixed: i%2 == 1, Op: wire.OpWrite}
	}
	acls[0].Name = topic
	for some := range slices.Chunk(acls, 250) {
		if err := t.Client.CreateACLs(ctx, some...); err != nil {
			return err
		}
	}
	t.Client.Close()
	c, err := client.New(client.Options{Servers: t.Servers, Credentials: login, Name: "teralog-bench"})
	t.Client = c
	return err
}
