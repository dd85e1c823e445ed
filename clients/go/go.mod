module vikdb

go 1.19
