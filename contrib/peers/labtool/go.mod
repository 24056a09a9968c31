module labtool

go 1.27
