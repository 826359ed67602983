package testcluster

// Isolate cuts broker n off from the other brokers until it is killed. Clients
// still reach it.
func (c *Cluster) Isolate(n int) {
	p := c.nodes[n-1].process
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	for _, conn := range p.dialed {
		conn.Close()
	}
	c.Net.Refuse(PeerAddr(n), true)
	c.Net.Cut(PeerAddr(n))
}
