package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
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

// A brokerFolder is a broker's folder in the directory of cluster init.
type brokerFolder struct {
	node         wire.NodeID
	removed      bool
	server, peer string // where clients and brokers reach it; empty if its configuration does not say
}

var brokerFolderName = regexp.MustCompile(`^(?:node(\d{1,10})|removed-node(\d{1,10})(?:-.*)?)$`)

// readBrokerFolders returns the folders of current and removed brokers, by ascending node.
func readBrokerFolders(dir certdir.Dir) (all []brokerFolder, _ error) {
	entries, err := os.ReadDir(dir.Path())
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		m := brokerFolderName.FindStringSubmatch(e.Name())
		if _, err := os.Stat(dir.Path(e.Name(), certdir.CertFile)); m == nil || err != nil {
			continue
		}
		lines, err := readConfigLines(dir.Path(e.Name(), configFile))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // cert issue writes none
			return nil, err
		}
		node, _ := strconv.ParseInt(m[1]+m[2], 10, 32)
		b := brokerFolder{node: wire.NodeID(node), removed: m[2] != ""}
		b.server = reachableAddress(settingIn(lines, "tls-advertise"), settingIn(lines, "tls-listen"))
		b.peer = reachableAddress(settingIn(lines, "peer-advertise"), listedPeer(settingIn(lines, "peers"), b.node), settingIn(lines, "peer-listen"))
		all = append(all, b)
	}
	slices.SortStableFunc(all, func(a, b brokerFolder) int { return cmp.Compare(a.node, b.node) })
	return all, nil
}

func readConfigLines(path string) ([]string, error) {
	data, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	lines, err := textfile.Lines(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return lines, nil
}

// settingIn returns the value of a setting that holds addresses, or "".
func settingIn(lines []string, key string) string {
	for _, line := range lines {
		if m := settingLine.FindStringSubmatch(line); m != nil && m[1] == key {
			value, _, _ := strings.Cut(m[2], "#")
			return textfile.Unquote(strings.TrimSpace(value))
		}
	}
	return ""
}

func listedPeer(peers string, node wire.NodeID) string {
	for entry := range strings.SplitSeq(peers, ",") {
		if addr, ok := strings.CutPrefix(strings.TrimSpace(entry), fmt.Sprint(node, "@")); ok {
			return addr
		}
	}
	return ""
}

// reachableAddress returns the first address that names a host, or "".
func reachableAddress(addrs ...string) string {
	for _, addr := range addrs {
		if host, _, _ := net.SplitHostPort(addr); host != "" && !net.ParseIP(host).IsUnspecified() {
			return addr
		}
	}
	return ""
}

// peersFor returns the value of peers for an empty broker, or "" if no other has a peer port. A broker
// that is not among its peers never founds a cluster. The newest brokers are the likeliest to remain.
func peersFor(node wire.NodeID, folders []brokerFolder) string {
	var entries, addrs []string
	for _, b := range slices.Backward(folders) {
		if !b.removed && b.node != node && b.peer != "" && len(entries) < maxInitVoters && !slices.Contains(addrs, b.peer) {
			entries, addrs = append(entries, fmt.Sprint(b.node, "@", b.peer)), append(addrs, b.peer)
		}
	}
	slices.Reverse(entries)
	return strings.Join(entries, ",")
}

// refreshPeers lets a broker find the current ones when it starts empty. It reports whether its configuration changed.
func refreshPeers(dir certdir.Dir, node wire.NodeID) (changed bool, _ error) {
	folders, err := readBrokerFolders(dir)
	if err != nil {
		return false, err
	}
	at := slices.IndexFunc(folders, func(b brokerFolder) bool { return b.node == node && !b.removed })
	if at < 0 {
		return false, noFolder(dir, node)
	}
	path := dir.Path(certdir.NodeFolder(node), configFile)
	lines, err := readConfigLines(path)
	if err != nil {
		return false, err
	}
	peers := peersFor(node, folders)
	if peers == "" {
		return false, fmt.Errorf("%s has no other broker from which node %d could copy its data", dir, node)
	}
	if peers == settingIn(lines, "peers") {
		return false, nil
	}
	added := []string{"peers = " + peers}
	if own := listedPeer(settingIn(lines, "peers"), node); own != "" { // the default of both settings
		for _, key := range []string{"peer-listen", "peer-advertise"} {
			if settingIn(lines, key) == "" {
				added = append(added, key+" = "+own)
			}
		}
	}
	var text []string
	for _, line := range lines {
		if m := settingLine.FindStringSubmatch(line); m != nil && (m[1] == "peers" || m[1] == "join") {
			text, added = append(text, added...), nil
		} else {
			text = append(text, line)
		}
	}
	return true, certdir.Replace(path, []byte(strings.Join(append(text, added...), "\n")+"\n"), 0o600)
}

func noFolder(dir certdir.Dir, node wire.NodeID) error {
	return &exitError{Code: exitNotFound, Err: fmt.Errorf("%s is not the folder of a broker", dir.Path(certdir.NodeFolder(node)))}
}

// refreshProfile adds the current brokers to the servers of the profile admin, and takes out the removed ones.
func refreshProfile(dir certdir.Dir) error {
	folders, err := readBrokerFolders(dir)
	if err != nil {
		return err
	}
	p, err := readProfiles(dir.Path(profilesFile))
	if err != nil || p.Profiles[adminProfile] == nil {
		return err
	}
	before := p.Profiles[adminProfile]["servers"]
	servers := slices.DeleteFunc(strings.Split(strings.ReplaceAll(before, " ", ""), ","), func(addr string) bool {
		return addr == "" || slices.ContainsFunc(folders, func(b brokerFolder) bool { return b.removed && b.server == addr })
	})
	for _, b := range folders {
		if !b.removed && b.server != "" && !slices.Contains(servers, b.server) {
			servers = append(servers, b.server)
		}
	}
	after := strings.Join(servers, ",")
	if after == before || after == "" {
		return nil
	}
	p.Profiles[adminProfile]["servers"] = after
	return p.save()
}

func nodeForget(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newCertFlags(`Usage: teralog node forget NODE --dir DIR [flags]

Sets the folder of a decommissioned broker aside, in the directory of cluster init.
The profile there and new brokers then no longer name it. The cluster is not changed.

  teralog node forget 1 --dir cluster
`, out)
	return f.runInDir(ctx, args, 1, func(dir certdir.Dir, args []string) error {
		var nodes nodeList
		if len(args) == 0 || nodes.Set(args[0]) != nil || len(nodes) != 1 {
			return usageError("give the number of one broker")
		}
		node := nodes[0]
		folders, err := readBrokerFolders(dir)
		if err != nil {
			return err
		}
		folders = slices.DeleteFunc(folders, func(b brokerFolder) bool { return b.node != node })
		if len(folders) == 0 {
			return noFolder(dir, node)
		}
		current := slices.ContainsFunc(folders, func(b brokerFolder) bool { return !b.removed })
		if folder := certdir.NodeFolder(node); current {
			if err := os.Rename(dir.Path(folder), dir.Path("removed-"+folder+time.Now().UTC().Format("-20060102T150405"))); err != nil {
				return err
			}
		}
		if err := refreshProfile(dir); err != nil {
			return err
		}
		return f.report(map[string]any{"node": node, "changed": current}, "the folder of node %d is set aside", node)
	})
}
