module labtool

go 1.22
