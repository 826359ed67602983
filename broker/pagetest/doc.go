// Package pagetest is empty, and exists because its import path was released.
//
// Deprecated: The console's tests are in broker/internal/integration.
package pagetest
