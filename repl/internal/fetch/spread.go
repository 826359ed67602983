package fetch

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/wire"
)

const (
	// maxPerDisk is the most fetchers for one leader and one disk.
	maxPerDisk = 16
	// maxFetchers bounds a node's numbered fetchers, and with them its connections and idle requests.
	maxFetchers = 256
	// coresPerFetcher leaves room for an uneven spread. Fetchers do about a third of a broker's work.
	coresPerFetcher = 2
	// neighbours is how many of a leader's partitions of one topic stay together, unless the number of fetchers
	// is set. Parting so few would add more messages than it takes off the round of one fetcher.
	neighbours = 16
	// minShareBytes keeps a response large enough for one fast partition.
	minShareBytes = 2 << 20
)

// Sizing is what decides the number of fetchers.
type Sizing struct {
	Cores   int // that the node may use; 0: the transport has only one connection for each lane
	Peers   int // brokers that lead most of the node's partitions
	Others  int // brokers that may lead a few
	PerDisk int // fetchers for each peer and disk; 0: enough for Cores
}

// perDisk returns the number of fetchers for each peer and disk, or 0 if the disks must share one.
func (s Sizing) perDisk(disks int) int {
	if s.Cores == 0 {
		return 0
	}
	peers, disks := max(s.Peers, 1), max(disks, 1)
	enough := (s.Cores-1)/(coresPerFetcher*peers*disks) + 1
	return min(cmp.Or(s.PerDisk, enough), maxPerDisk, maxFetchers/((peers+s.Others)*disks))
}

// A spread assigns the partitions of the sync lane to fetchers. It is immutable.
//
// Fetcher 0 takes all partitions of a leader, on whatever disk. Every other number belongs
// to one disk for good, so that its fetcher may append on the connection's goroutine.
type spread struct {
	Sizing
	disks []*disk.Monitor // those that may have replicas; only grows
}

// route returns the fetcher for a partition on disk d.
func (s *spread) route(leader wire.NodeID, lane Lane, id wire.PartitionID, d *disk.Monitor) route {
	n, i := s.perDisk(len(s.disks)), slices.Index(s.disks, d)
	if lane != LaneSync || n*len(s.disks) <= 1 || i < 0 {
		return route{node: leader, lane: lane}
	}
	b := bucket(id, n)
	if s.PerDisk == 0 { // a topic's blocks of neighbours go round the fetchers
		block := int(id.Partition) / (neighbours * (s.Peers + 1))
		b = (bucket(wire.PartitionID{Topic: id.Topic}, n) + block) % n
	}
	return route{leader, lane, uint16(1 + i*maxPerDisk + b)}
}

// bucket spreads partitions over n buckets. A leader often has every third partition of a topic, which a
// remainder would put into few buckets. Multiples of the golden ratio are even for such strides too.
func bucket(id wire.PartitionID, n int) int {
	const golden = 0x9e3779b97f4a7c15
	fraction := (uint64(id.Topic) + uint64(id.Partition)) * golden >> 32
	return int(fraction * uint64(n) >> 32)
}

// responseBytes divides maxFetchBytes among the fetchers of one leader and disk, down to minShareBytes.
// That limits the memory that they need together.
func (s *spread) responseBytes(r route) int {
	if r.number == 0 {
		return maxFetchBytes
	}
	return max(maxFetchBytes/max(s.perDisk(len(s.disks)), 1), minShareBytes)
}

// AddDisk adds one of the node's disks.
func (c *Client) AddDisk(d *disk.Monitor) {
	c.respread(func(s *spread) { s.disks = append(slices.Clip(s.disks), d) })
}

// Resize lets change edit the sizing. It must not call the client.
func (c *Client) Resize(change func(*Sizing)) { c.respread(func(s *spread) { change(&s.Sizing) }) }

// respread publishes a changed copy of the spread. Each cursor follows it with its next position.
func (c *Client) respread(change func(*spread)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.spread.Load()
	s := *old
	change(&s)
	if s.Sizing == old.Sizing && len(s.disks) == len(old.disks) {
		return
	}
	c.spread.Store(&s)
	for _, f := range c.fetchers {
		c.rt.Spawn(f.reroute)
	}
}

// reroute moves the idle partitions that belong to another fetcher.
func (f *fetcher) reroute() {
	var moving []Follower
	f.mu.Lock()
	s := f.client.spread.Load()
	for _, l := range f.sortedLinks() {
		if s.route(f.node, f.lane, l.cursor.id, l.cursor.disk) != f.route {
			moving = append(moving, l.follower)
		}
	}
	f.mu.Unlock()
	for _, follower := range moving {
		follower.Poll()
	}
}
