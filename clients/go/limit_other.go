//go:build !unix

package vikdb

func descriptorLimit() int { return 1 << 20 }
