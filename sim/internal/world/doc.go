// Package world provides the seeded clock, event queue and trace that all
// simulations share.
package world
