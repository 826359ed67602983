// Package admin answers an operator's requests about the whole cluster. It
// combines the metadata with figures that it gathers from the brokers, and
// translates changes into controller commands. The rules for those changes are
// the controller's, in package coord.
package admin
