export const TrafficView = () => null;
