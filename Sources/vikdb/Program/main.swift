import VikNodeCommands

Program.main()
