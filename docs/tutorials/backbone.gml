graph [
  label "backbone"
  node [
    id 0
    label "Lisbon"
    Latitude 38.72
    Longitude -9.14
  ]
  node [
    id 1
    label "Madrid"
    Latitude 40.42
    Longitude -3.7
  ]
  node [
    id 2
    label "Paris"
    Latitude 48.86
    Longitude 2.35
  ]
  node [
    id 3
    label "Milan"
    Latitude 45.46
    Longitude 9.19
  ]
  node [
    id 4
    label "Munich"
    Latitude 48.14
    Longitude 11.58
  ]
  node [
    id 5
    label "Vienna"
    Latitude 48.21
    Longitude 16.37
  ]
  edge [
    source 0
    target 1
    km 500
  ]
  edge [
    source 1
    target 2
    km 1050
  ]
  edge [
    source 1
    target 3
    km 1190
  ]
  edge [
    source 2
    target 4
    km 680
  ]
  edge [
    source 3
    target 5
    km 630
  ]
  edge [
    source 4
    target 5
    km 360
  ]
]
