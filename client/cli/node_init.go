package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// A newBroker is one that takes the settings of an existing broker, the model.
type newBroker struct {
	node            wire.NodeID
	host, modelHost string
	portShift       int // brokers on one machine have consecutive ports
	rack, dataDirs  string
	peers           string // empty: those of the model
	shared          bool   // another broker is on its machine
}

var (
	settingLine    = regexp.MustCompile(`^\s*([a-z-]+)\s*=\s*(.*)$`)
	addressSetting = regexp.MustCompile(`^(http|(\w+-)?(listen|advertise))$`)
	addressOption  = regexp.MustCompile(`\b(listen|advertise)=["']?[^\s"']+`)
	firstAddress   = regexp.MustCompile(`^["']?[^\s"']+`)
)

// move returns the new broker's address for one of the model's. The text may begin with a key or a quote.
func (b *newBroker) move(text string) (string, error) {
	at := strings.LastIndexAny(text, `="'`) + 1
	host, port, err := net.SplitHostPort(text[at:])
	n, _ := strconv.Atoi(port)
	switch ip := net.ParseIP(host); {
	case err != nil:
		return text, nil
	case strings.EqualFold(host, b.modelHost):
		host = b.host
	case host != "" && !ip.IsUnspecified() && !isLoopback(host):
		return text, fmt.Errorf("%s is the model's own", text[at:])
	}
	return text[:at] + net.JoinHostPort(host, strconv.Itoa(n+b.portShift)), nil
}

// config returns the new broker's configuration, and what the operator must still change in it.
func (b *newBroker) config(model []string) (text string, edits []string, _ error) {
	hasPeers := false
	for _, line := range model {
		m := settingLine.FindStringSubmatch(line)
		if m == nil {
			text += line + "\n"
			continue
		}
		key, value := m[1], m[2]
		move := func(address string) string {
			moved, err := b.move(address)
			if err != nil {
				edits = append(edits, fmt.Sprintf("%s: %v", key, err))
			}
			return moved
		}
		switch {
		case key == "node":
			if value = fmt.Sprint(b.node); b.rack != "" {
				value += "\nrack = " + b.rack
			}
		case key == "rack" && b.rack == "":
			return "", nil, usageError("the other brokers have racks, so --rack is required")
		case key == "rack", key == "admin-password-file", key == "lost-dirs":
			continue
		case key == "data-dir" && b.dataDirs != "":
			value = b.dataDirs
		case key == "data-dir" && b.shared && !strings.HasPrefix(value, besideConfig):
			return "", nil, usageError("another broker is on %s, so --data-dirs is required", b.host)
		case key == "peers", key == "join":
			hasPeers = true
			if b.peers != "" {
				key, value = "peers", b.peers
			}
		case key == "kafka-listener", key == "tenants":
			value = addressOption.ReplaceAllStringFunc(value, move)
		case addressSetting.MatchString(key):
			value = firstAddress.ReplaceAllStringFunc(value, move)
		}
		text += key + " = " + value + "\n"
	}
	if !hasPeers {
		return "", nil, usageError("the model has neither peers nor join; give a single broker a peer port first, as scaling.md describes")
	}
	return text, edits, nil
}

// place numbers b if need be, and finds its model among the certificates. like is 0 for the first broker.
func (b *newBroker) place(issued []certdir.Entry, folders []brokerFolder, like int) (model string, _ error) {
	hosts, last := map[int]string{}, 0
	for _, e := range issued {
		if n, err := strconv.Atoi(strings.TrimPrefix(e.Folder, "node")); err == nil && len(e.Hosts) > 0 {
			hosts[n], last = e.Hosts[0], max(last, n)
		}
	}
	for n := 1; like == 0 && n <= last; n++ {
		if hosts[n] != "" {
			like = n
		}
	}
	if b.modelHost = hosts[like]; b.modelHost == "" {
		return "", usageError("the directory has no broker to take the settings from; see --dir and --like")
	}
	for _, other := range folders { // the peers of older brokers may still give an address for a removed one's number
		last = max(last, int(other.node))
	}
	b.node = cmp.Or(b.node, wire.NodeID(last+1))
	b.peers = peersFor(b.node, folders)
	for n, host := range hosts {
		if sameMachine(host, b.host) {
			b.portShift, b.shared = b.portShift+1, true
		}
		if sameMachine(host, b.modelHost) && n < like {
			b.portShift--
		}
	}
	b.avoidPorts(folders, wire.NodeID(like))
	if isLoopback(b.host) != isLoopback(b.modelHost) {
		return "", usageError("--host mixes loopback with other hosts, which could not reach it")
	}
	return certdir.NodeFolder(wire.NodeID(like)), nil
}

// avoidPorts shifts b's ports past those of the current brokers on its machine, among which removals leave gaps.
func (b *newBroker) avoidPorts(folders []brokerFolder, like wire.NodeID) {
	modelPort, highest := 0, 0
	for _, other := range folders {
		host, text, _ := net.SplitHostPort(other.peer)
		port, _ := strconv.Atoi(text)
		if !other.removed && other.node == like {
			modelPort = port
		}
		if !other.removed && sameMachine(host, b.host) {
			highest = max(highest, port)
		}
	}
	if modelPort > 0 && highest > 0 {
		b.portShift = max(b.portShift, highest+1-modelPort)
	}
}

func nodeInit(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newCertFlags(`Usage: teralog node init --dir DIR --host HOST [flags]

Writes the folder of a new broker to the directory of cluster init: its certificate,
and the configuration of an existing broker with the new number and addresses.
It starts nothing, and overwrites no broker. The profile there gets its address.

With --replace, it prepares the existing folder of a lost broker for an empty machine:
only peers changes, to the other brokers in DIR.

  teralog node init --dir cluster --host d.example --rack r1
  teralog node init --dir cluster --node 2 --replace
`, out)
	host := f.String("host", "", "the name or address of the new broker's machine")
	node := f.Int("node", 0, "its number (default: the next after those in DIR)")
	like := f.Int("like", 0, "the broker whose settings it takes (default: the first in DIR)")
	rack := f.String("rack", "", "its rack")
	dataDirs := f.String("data-dirs", "", "its data directories, separated by commas (default: as in those settings)")
	replace := f.Bool("replace", false, "update the folder of --node, which is to start with empty directories")
	f.addDays()
	return f.runInDir(ctx, args, 0, func(dir certdir.Dir, _ []string) (err error) {
		if *replace {
			if *node < 1 || *node >= 1<<31-1 || slices.ContainsFunc([]string{"host", "like", "rack", "data-dirs", "days"}, f.IsSet) {
				return usageError("--replace takes only --dir and --node, since the broker keeps its certificate and settings")
			}
			return f.prepareReplacement(dir, wire.NodeID(*node))
		}
		b := newBroker{node: wire.NodeID(*node)}
		if b.host, err = certdir.ParseHost(strings.TrimSpace(textfile.Unquote(*host))); err != nil {
			return usageError("--host: %w", err)
		}
		racks, err := parseWords("rack", *rack)
		if err != nil || len(racks) > 1 || *node < 0 || *node >= 1<<31-1 {
			return cmp.Or(err, usageError("give one --rack, and a --node from 1"))
		}
		b.rack = strings.Join(racks, "")
		if b.dataDirs, err = parseDataDirs(*dataDirs); err != nil {
			return err
		}
		edits, err := b.write(dir, *like, f.life())
		if err != nil {
			return err
		}
		if err := refreshProfile(dir); err != nil {
			fmt.Fprintf(notes, "warning: the profile lacks the new broker: %v\n", err)
		}
		path := dir.Path(certdir.NodeFolder(b.node), configFile)
		for _, edit := range edits {
			fmt.Fprintf(notes, "warning: edit %s: %s\n", printable(path), printable(edit))
		}
		return f.report(map[string]any{"node": b.node, "config": path, "edits": jsonArray(edits)},
			"wrote %s; copy its folder to %s, and start the broker there", printable(path), b.host)
	})
}

func (f *certFlags) prepareReplacement(dir certdir.Dir, node wire.NodeID) error {
	changed, err := refreshPeers(dir, node)
	if err != nil {
		return err
	}
	if err := refreshProfile(dir); err != nil {
		return err
	}
	path := dir.Path(certdir.NodeFolder(node), configFile)
	return f.report(map[string]any{"node": node, "config": path, "edits": []string{}, "changed": changed},
		"%s names the current brokers; copy its folder to the new machine, and start the broker there", printable(path))
}

// write issues the certificate last, so that an interrupted call leaves no broker to the next.
func (b *newBroker) write(dir certdir.Dir, like int, life time.Duration) (edits []string, _ error) {
	_, issued, err := dir.List()
	if err != nil {
		return nil, err
	}
	folders, err := readBrokerFolders(dir)
	if err != nil {
		return nil, err
	}
	model, err := b.place(issued, folders, like)
	if err != nil {
		return nil, err
	}
	folder := certdir.NodeFolder(b.node)
	if slices.ContainsFunc(issued, func(e certdir.Entry) bool { return e.Folder == folder }) {
		return nil, fmt.Errorf("%s exists; nothing is overwritten", dir.Path(folder))
	}
	lines, err := readConfigLines(dir.Path(model, configFile))
	if err != nil {
		return nil, err
	}
	text, edits, err := b.config(lines)
	if err != nil {
		return nil, err
	}
	if old, _ := os.ReadFile(dir.Path(folder, configFile)); string(old) != text {
		if err := certdir.WriteNew(dir.Path(folder, configFile), []byte(text)); err != nil {
			return nil, err
		}
	}
	_, err = dir.Issue(certdir.ForBroker(b.node, b.host), time.Now(), life)
	return edits, err
}
