package cli

import (
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func init() { commands["top"], commands["client"] = Top, Client }

func TestClusterFileOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/cluster-file.md")
	if err != nil {
		t.Fatal(err)
	}
	s, file := newShell(t), regexp.MustCompile("(?s)```ini\n(.*?)```").FindStringSubmatch(string(page))[1]
	plan := s.run("cluster apply - --dry-run", file)
	for _, saved := range savedAs(file) {
		s.prints("cluster apply - --dry-run", saved, plan)
	}
	s.prints("cluster apply -", file, strings.Replace(plan, "to make", "made", 1))
	s.prints("cluster apply - --prune", s.run("cluster export", ""), "no changes\n")
	s.prints("cluster apply -", "[topic orders]\nretention = 1d", "~ [topic orders] retention.age: 30d -> 1d\nchanges made: 1\n")
	s.fails("cluster apply -", "[topic a]\n\nflush = often", exitUsage, "stdin:3: flush")
	s.fails("cluster apply missing.conf", "", exitUsage, "missing.conf")
	s.run("topic create extra", "")
	s.fails("cluster apply - --prune", file, exitUsage, "--yes")
	s.shows("topic ls", "extra")
	s.run("cluster apply - --prune --yes", file)
	s.prints("topic ls extra -o json", "", "[]\n")
}

func TestTopicPatterns(t *testing.T) {
	s := newShell(t)
	for _, name := range []string{"shop.a", "shop.b", "shopXc", "pay", wire.DeadLetterTopic("g")} {
		s.run("topic create "+name, "")
		s.run("produce "+name, "v\n")
	}
	reads := func(args, want string) {
		t.Helper()
		if got := slices.Sorted(slices.Values(strings.Fields(s.run("consume -e -f '%t ' "+args, "")))); strings.Join(got, " ") != want {
			t.Errorf("%s reads %q", args, got)
		}
	}
	reads("shop.* pay,shop.a", "pay shop.a shop.b")
	reads("shop.? -g g", "shop.a shop.b")
	reads("* -g g", "pay shopXc")
	s.shows("consume pa? -e", "pay/0@0")
	s.shows("topic ls shopX*", "ID shopXc 1")
	s.fails("consume none*", "", exitNotFound, "no topic matches")
	s.fails("topic ls ^shop.*$", "", exitUsage, "only * and ?")

	s.run("topic alter shop.b -c protected=true", "")
	s.fails("topic delete shop* --yes", "", exitUsage, "shop.b is protected")
	s.fails("topic delete pay zzz --yes", "", exitNotFound, "zzz")
	s.fails("topic delete pay shop.a", "", exitUsage, "these 2 topics")
	s.shows("topic delete pay *.a --dry-run -o json", `[ { "name": "pay"`)
	reads("*", "pay shop.a shop.b shopXc")
	s.run("topic delete pay *.a --yes", "")
	reads("*", "shop.b shopXc")
}

func TestTopAndSettingsCoverTheCluster(t *testing.T) {
	testenv.Medium(t)
	s, stop := newClusterShell(t)
	s.run("topic create orders --on 1 --on 2 --on 3", "")
	s.run("cluster settings -c log-level=warn", "")
	s.run("cluster settings -c log-level=debug --node 2", "")
	s.shows("cluster settings", "log-level warn 1,3 cluster override log-level debug 2 node override")
	s.fails("cluster settings -c log-level=loud", "", exitUsage, "log-level")
	s.fails("top --interval 1h", "", exitUsage, "100ms to 10s")

	for _, addr := range strings.Split(os.Getenv("TERALOG_SERVERS"), ",") {
		conn, err := rpc.Dial(t.Context(), new(net.Dialer), addr, rpc.DialOptions{Client: "a\x1b[2J", Software: "lib 1"})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	s.shows("client ls --interval 100ms", `"a\x1b[2J" - 127.0.0.1 native lib 1 1,2,3 3 0B`)

	var writer sync.WaitGroup
	var seen atomic.Bool
	writer.Go(func() {
		for !seen.Load() && t.Context().Err() == nil {
			s.try("produce orders -p 2", strings.NewReader("v\n"))
		}
	})
	s.await("top --interval 100ms", "orders/2")
	seen.Store(true)
	writer.Wait()
	stop(3)
	s.shows("top --interval 100ms -o json", `"missing_nodes":[3]`)
}
